//! Writes contest packages from a compact text.

use std::fs;
use std::path::Path;

/// Three packages in Kattis's format: `double` has subtasks, `guess` is interactive, and `odd` has its own validator.
pub const CONTEST: &str = include_str!("contest.txt");

/// Writes the files in `listing`. Each begins with a line `--- PATH`. The line `--- PATH -> TARGET` makes a link, and
/// `--- PATH = TEXT` a file of one line.
///
/// # Panics
/// Panics if a file cannot be written.
pub fn write_files(directory: &Path, listing: &str) {
    for file in format!("\n{}", listing.trim_end()).split("\n--- ").skip(1) {
        let (head, content) = file.split_once('\n').unwrap_or((file, ""));
        let (name, content) = head.split_once(" = ").unwrap_or((head, content));
        let (name, target) = name.split_once(" -> ").unwrap_or((name, ""));
        let path = directory.join(name);
        fs::create_dir_all(path.parent().expect("a file has a directory")).expect("it can be created");
        let written = match target {
            "" => fs::write(path, format!("{content}\n")),
            target => std::os::unix::fs::symlink(target, path),
        };
        written.expect("the file can be written");
    }
}
