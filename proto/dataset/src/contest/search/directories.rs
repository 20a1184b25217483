//! Finds the packages at or below one of the user's paths.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{PACKAGES_MAX, is_zip};
use crate::DatasetError;
use crate::contest::description::format_of;
use crate::contest::files::{PackageFiles, inside};
use crate::contest::{PackageKeys, dmoj, foreign, kattis, lightcp};
use crate::files::FileSetIssue;

/// The tools that contests keep among their problems. The packages in them are examples.
const TOOLS: [&str; 3] = ["BAPCtools", "problemtools", "testdata_tools"];

/// A search below one path.
pub(super) struct PackageFinder<'a> {
    /// The canonical form of that path.
    boundary: &'a Path,
    doubts: &'a mut Vec<FileSetIssue>,
    entry_count: usize,
    /// The canonical paths of the directories that have been searched, since links may lead to them again.
    visited: BTreeSet<PathBuf>,
}

impl<'a> PackageFinder<'a> {
    pub(super) fn new(boundary: &'a Path, doubts: &'a mut Vec<FileSetIssue>) -> Self {
        Self {
            boundary,
            doubts,
            entry_count: 0,
            visited: BTreeSet::from([boundary.to_owned()]),
        }
    }

    /// Returns `path` if it is a package, or else the packages in the benchmark's directories or in `path`. If there are
    /// none, the search goes on through up to `levels` of subdirectories.
    pub(super) fn find(
        mut self,
        path: &Path,
        keys: &PackageKeys,
        levels: usize,
    ) -> Result<Vec<PathBuf>, DatasetError> {
        if is_zip(path) || self.is_package(path) {
            // The id is the last part of the path, which `.` and `..` do not show.
            let package = if path.file_name().is_some() {
                path
            } else {
                self.boundary
            };
            return Ok(vec![package.to_owned()]);
        }
        if !path.is_dir() {
            return Ok(Vec::new());
        }

        let directories: Vec<PathBuf> = keys
            .directories
            .iter()
            .map(|name| path.join(name))
            .filter(|directory| directory.is_dir())
            .collect();
        if directories.is_empty() {
            return self.find_in(path, levels);
        }

        let mut packages = Vec::new();
        for directory in directories {
            packages.extend(self.find_in(&directory, 0)?);
        }
        Ok(packages)
    }

    fn find_in(&mut self, directory: &Path, levels: usize) -> Result<Vec<PathBuf>, DatasetError> {
        let entries = self.visible_entries(directory)?;
        let (packages, mut others): (Vec<&PathBuf>, Vec<&PathBuf>) =
            entries.iter().partition(|entry| self.may_be_package(entry));
        others.retain(|entry| !entry.is_file() && !TOOLS.iter().any(|tool| entry.ends_with(tool)));

        if packages.iter().any(|path| self.is_package(path)) {
            for path in others {
                let format = foreign::recognise(|name| path.join(name).exists(), std::iter::empty());
                self.doubts
                    .push(FileSetIssue::for_non_package(path.clone(), format));
            }
            return Ok(packages.into_iter().cloned().collect());
        }

        // A stray test may lie beside the directories of a contest, but another format's own files do not.
        let has = |name: &str| directory.join(name).exists();
        let earlier_doubts = self.doubts.len();
        let found = match foreign::recognise(has, std::iter::empty()) {
            Some(_) => Vec::new(),
            None => self.find_below([packages, others].concat(), levels)?,
        };

        let names = entries.iter().filter_map(|entry| entry.file_name()?.to_str());
        if found.is_empty()
            && let Some(format) = foreign::recognise(has, names)
        {
            self.doubts.truncate(earlier_doubts);
            self.doubts
                .push(FileSetIssue::ForeignPackage(directory.to_owned(), format));
        }
        Ok(found)
    }

    /// Searches the entries of a directory, none of which is a package.
    fn find_below(
        &mut self,
        mut entries: Vec<&PathBuf>,
        levels: usize,
    ) -> Result<Vec<PathBuf>, DatasetError> {
        // A directory is found under its own name rather than that of a link beside it.
        entries.sort_by_cached_key(|path| path.is_symlink());

        let mut found = Vec::new();
        for path in entries {
            if is_zip(path) {
                let files = PackageFiles::open(path, self.boundary).unwrap_or_default();
                self.doubts.push(FileSetIssue::for_non_package(
                    path.clone(),
                    files.foreign_format(),
                ));
            } else if levels > 0
                && path.is_dir()
                && let Ok(target) = inside(path, self.boundary)
            {
                if self.visited.insert(target) {
                    found.extend(self.find_in(path, levels - 1)?);
                }
            } else if path.is_symlink() {
                self.doubts.push(FileSetIssue::NoPackage(path.clone()));
            }
        }

        // One directory may have links to the packages of another.
        let mut targets = BTreeSet::new();
        found.sort_by_cached_key(|path| path.is_symlink());
        found.retain(|path| targets.insert(inside(path, self.boundary).unwrap_or_else(|_| path.clone())));
        Ok(found)
    }

    /// Returns the paths directly in a directory, except for hidden ones.
    fn visible_entries(&mut self, directory: &Path) -> Result<BTreeSet<PathBuf>, DatasetError> {
        let unreadable = |error| DatasetError::unreadable(directory, error);

        let mut paths = BTreeSet::new();
        for entry in fs::read_dir(directory).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            self.entry_count += 1;
            if self.entry_count > PACKAGES_MAX {
                return Err(DatasetError::TooManyFiles {
                    path: self.boundary.to_owned(),
                    entries_max: PACKAGES_MAX,
                });
            }

            let name = entry.file_name();
            let is_hidden = name.as_encoded_bytes().starts_with(b".") || name == "__MACOSX";
            if !is_hidden {
                paths.insert(entry.path());
            }
        }
        Ok(paths)
    }

    /// Decides by names alone.
    fn may_be_package(&self, path: &Path) -> bool {
        let target = inside(path, self.boundary).unwrap_or_else(|_| path.to_owned());
        is_zip(path) || has_any(&target, &[kattis::MANIFEST, dmoj::MANIFEST, lightcp::MANIFEST])
    }

    /// Also looks into a zip or a `config.yaml`, which may be anything. What cannot be read counts, and is refused later.
    fn is_package(&self, path: &Path) -> bool {
        if has_any(path, &[kattis::MANIFEST, dmoj::MANIFEST]) {
            return true;
        }
        if !self.may_be_package(path) {
            return false;
        }

        let format = PackageFiles::open(path, self.boundary).and_then(|files| format_of(&files));
        format != Ok(None)
    }
}

fn has_any(directory: &Path, names: &[&str]) -> bool {
    names
        .iter()
        .any(|name| directory.join(name).symlink_metadata().is_ok())
}
