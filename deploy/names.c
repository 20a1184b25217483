/* Name lookup for the portable binaries, linked into them by `deploy/dist.sh`.
 *
 * A static glibc still reads /etc/nsswitch.conf and loads the modules listed there, which belong to the host's glibc.
 * If that is a different release from ours, the program crashes. So this file overrides nsswitch.conf: hosts are looked
 * up in /etc/hosts and by DNS, and users in /etc/passwd. Both lookup methods are built into the binary. */

#include <nss.h>

__attribute__((constructor)) static void look_names_up_by_ourselves(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
