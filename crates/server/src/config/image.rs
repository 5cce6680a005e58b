//! Finds the data directory in the container image.
//!
//! A relative data directory is below `/` in some images of etcd, and below `/var/lib/etcd` in others.
//! Release 0.1.2 used `/var/lib/driftless`. A member that missed its volume would start empty.

use super::given::Given;
use super::{ConfigError, options};
use std::path::Path;

/// The image sets this environment variable.
pub(super) const VARIABLE: &str = "DRIFTLESS_IMAGE";

/// Sets the data directory to its place below `root`, unless the options have an absolute path.
pub(super) fn find_data_dir(given: &mut Given, root: &Path) -> Result<(), ConfigError> {
    let own = given.text(&options::DATA_DIR).is_none().then(|| root.join("var/lib/driftless"));
    let default = format!("{}.etcd", given.get(&options::NAME)?);
    let relative = Path::new(given.text(&options::DATA_DIR).unwrap_or(&default));
    if relative.is_absolute() {
        return Ok(());
    }
    let etcd_home = root.join("var/lib/etcd");
    let (in_root, in_home) = (root.join(relative), etcd_home.join(relative));
    let places = [&in_root, &in_home].into_iter().chain(&own);
    let found = match places.filter(|place| has_data(place)).collect::<Vec<_>>()[..] {
        [only] => only,
        [first, second, ..] => {
            return Err(ConfigError::Contradiction(format!(
                "both {} and {} contain data: choose one with --data-dir",
                first.display(),
                second.display()
            )));
        }
        // The image has neither directory, so one that exists is a volume.
        [] if in_root.exists() => &in_root,
        [] if etcd_home.exists() => &in_home,
        [] => own.as_ref().unwrap_or(&in_root),
    };
    given.set(&options::DATA_DIR, found.to_string_lossy());
    Ok(())
}

/// A directory that cannot be read may have data.
fn has_data(directory: &Path) -> bool {
    match directory.read_dir() {
        Ok(mut files) => files.any(|file| !file.is_ok_and(|it| it.file_name() == "lost+found")),
        Err(_) => directory.exists(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_preferred_to_an_empty_volume_and_a_volume_to_the_default() {
        for (option, folders, expected) in [
            ("", &[][..], "var/lib/driftless"),
            ("", &["default.etcd"], "default.etcd"),
            ("", &["var/lib/etcd", "var/lib/driftless/lost+found"], "var/lib/etcd/default.etcd"),
            ("", &["default.etcd", "var/lib/driftless/member"], "var/lib/driftless"),
            (
                "",
                &["default.etcd", "var/lib/etcd/default.etcd/member"],
                "var/lib/etcd/default.etcd",
            ),
            (
                "",
                &["default.etcd/member", "var/lib/driftless/member"],
                "choose one with --data-dir",
            ),
            ("--name=n1", &["n1.etcd/member", "var/lib/etcd"], "n1.etcd"),
            ("--data-dir=d", &["var/lib/driftless/member"], "d"),
            ("--data-dir=d", &["var/lib/etcd/d/member"], "var/lib/etcd/d"),
            ("--data-dir=/d", &["default.etcd/member"], "/d"),
        ] {
            let root = tempfile::tempdir().unwrap();
            for folder in folders {
                std::fs::create_dir_all(root.path().join(folder)).unwrap();
            }
            let arguments = option.split_whitespace().map(String::from);
            let mut given = super::super::given::from_arguments(arguments).unwrap();
            match find_data_dir(&mut given, root.path()) {
                Ok(()) => {
                    assert_eq!(given.text(&options::DATA_DIR), root.path().join(expected).to_str());
                }
                Err(error) => assert!(error.to_string().ends_with(expected), "{error}"),
            }
        }
    }
}
