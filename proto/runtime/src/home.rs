//! Expands `~` in paths that no shell has seen.

use std::path::{Path, PathBuf};

/// Replaces a leading `~` with `home`. Returns `None` for any other path, including `~name`.
pub fn expand_tilde(path: &str, home: &Path) -> Option<PathBuf> {
    let rest = path.strip_prefix('~')?;
    let is_own_home = rest.is_empty() || rest.starts_with('/');
    is_own_home.then(|| home.join(rest.trim_start_matches('/')))
}

/// Like [`expand_tilde`], with the home directory of the current user.
pub fn in_own_home(path: &str) -> Option<PathBuf> {
    expand_tilde(path, &std::env::home_dir()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_tilde_is_expanded() {
        let expanded = |path| expand_tilde(path, Path::new("/u"));
        for (path, expected) in [("~", "/u"), ("~/a", "/u/a"), ("~//a", "/u/a")] {
            assert_eq!(expanded(path), Some(PathBuf::from(expected)));
        }
        assert_eq!(["~ann/a", "a/~", ""].map(expanded), [None, None, None]);
    }
}
