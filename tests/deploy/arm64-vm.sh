#!/usr/bin/env bash
# Runs a command as root under an emulated arm64 kernel: `tests/deploy/arm64-vm.sh COMMAND...`. Cargo can use this script
# as a runner. The machine has Debian, Python and no network, and sees the checkout and the build directory read-only.
#
# It needs root, and Debian's packages qemu-system-arm, qemu-user-static, mmdebstrap, arch-test, e2fsprogs, kmod and cpio. The
# first call prepares the system in the build directory, which takes about ten minutes.
set -euo pipefail
caller="$PWD"
cd "$(dirname "$0")/../.."
. deploy/script.sh

mkdir -p "$target_dir/arm64-vm"
machine="$(realpath "$target_dir/arm64-vm")"
scratch="$(mktemp -d -p "$machine")"
trap 'rm -rf --one-file-system "$scratch"' EXIT
seconds_max=3600

prepare() {
  local root="$scratch/root" boot="$scratch/boot" initrd="$scratch/initrd" release
  mmdebstrap --quiet --arch=arm64 --variant=apt --include=mount,procps,python3,python3-pip,python3-venv bookworm "$root"
  mmdebstrap --quiet --arch=arm64 --variant=extract --include=busybox-static,linux-image-arm64 bookworm "$boot"
  release="$(ls "$boot/lib/modules")"
  cp "$boot/boot/vmlinuz-$release" "$machine/kernel"

  # The initial file system has just enough to mount the disk and the shared directories.
  depmod --basedir "$boot" "$release"
  mkdir -p "$initrd"/{bin,dev,modules,root}
  cp "$boot/bin/busybox" "$initrd"
  local count=10 module
  for module in $(modprobe --dirname "$boot" --set-version "$release" --config /dev/null --show-depends --all \
    virtio_pci virtio_blk crc32c_generic ext4 9pnet_virtio 9p | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    cp "$module" "$initrd/modules/$((count++)).ko"
  done
  install /dev/stdin "$initrd/init" <<'INIT'
#!/busybox sh
/busybox --install -s /bin
for module in /modules/*; do insmod "$module"; done
mount -t devtmpfs dev /dev && mount -t ext4 /dev/vda /root && mount --move /dev /root/dev
mount -t 9p -o trans=virtio exchange /root/mnt
ip link set lo up
exec switch_root /root /bin/bash /mnt/init
INIT
  (cd "$initrd" && find . | cpio --quiet --create --format=newc) >"$machine/initrd"
  mke2fs -q -t ext4 -d "$root" "$scratch/disk" 8G >/dev/null
  mv "$scratch/disk" "$machine/disk"
}

[[ $# != 0 ]] || fail "no command given" "\`tests/deploy/arm64-vm.sh COMMAND...\`"
[[ -e $machine/disk ]] || prepare

# Each directory appears at its own path, because test programs have those paths built in.
mkdir "$scratch/exchange"
shares=(-virtfs "local,path=$scratch/exchange,mount_tag=exchange,security_model=none")
{
  echo 'mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t cgroup2 cgroup /sys/fs/cgroup'
  echo 'mount --mkdir -t tmpfs shm /dev/shm; ln -s /proc/self/fd /dev/fd'
  for directory in "$PWD" "${machine%/*}" ${ROUNDHOUSE_SHARED:+"$ROUNDHOUSE_SHARED"}; do
    tag="share${#shares[@]}"
    shares+=(-virtfs "local,path=$directory,mount_tag=$tag,security_model=none,readonly=on")
    echo "mount --mkdir -t 9p -o trans=virtio,ro,cache=loose,msize=512000 $tag ${directory@Q}"
  done
  export -p | grep -E '^declare -x (ROUNDHOUSE|RUST)_' || true
  echo "export HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/bin:/usr/sbin; cd ${caller@Q}"
  echo "${*@Q} </dev/null 2>&1 | cat; echo \${PIPESTATUS[0]} >/mnt/status; echo o >/proc/sysrq-trigger; sleep 60"
} >"$scratch/exchange/init"

timeout --foreground "$seconds_max" qemu-system-aarch64 -machine virt -cpu cortex-a72 -smp "$(nproc)" -m 8G -no-reboot \
  -nodefaults -display none -serial stdio -kernel "$machine/kernel" -initrd "$machine/initrd" -append 'loglevel=1 panic=-1' \
  -drive "file=$machine/disk,format=raw,if=virtio,snapshot=on" "${shares[@]}" </dev/null
[[ -s $scratch/exchange/status ]] || fail "the machine stopped before the command ended" "its output is above"
exit "$(<"$scratch/exchange/status")"
