//! Finds the data directory in the container image.
//!
//! A relative data directory is below `/` in some images of etcd, and below `/var/lib/etcd` in others.
//! Release 0.1.2 used `/var/lib/driftless`. A member that missed its volume would start empty.

use super::given::Given;
use super::{ConfigError, options};
use std::path::{Path, PathBuf};

/// The image sets this environment variable.
pub(super) const VARIABLE: &str = "DRIFTLESS_IMAGE";

/// The mount points of this process, without `/`.
pub(super) fn volumes() -> Vec<PathBuf> {
    let table = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = table.lines().filter_map(|line| line.split(' ').nth(1));
    points.filter(|point| *point != "/").map(PathBuf::from).collect()
}

/// Sets the data directory to its place below `root`, unless the options have an absolute path.
pub(super) fn find_data_dir(
    given: &mut Given,
    root: &Path,
    volumes: &[PathBuf],
) -> Result<(), ConfigError> {
    let default = format!("{}.etcd", given.get(&options::NAME)?);
    let option = given.text(&options::DATA_DIR);
    let relative = Path::new(option.unwrap_or(&default));
    if relative.is_absolute() {
        return Ok(());
    }
    let mut places = vec![root.join(relative), root.join("var/lib/etcd").join(relative)];
    if option.is_none() {
        places.push(root.join("var/lib/driftless"));
        // Other images choose these with `ETCD_DATA_DIR`.
        let others = ["var/lib/etcd", "bitnami/etcd/data"].map(|place| root.join(place));
        places.extend(others.into_iter().filter(|place| has_data(&place.join("member"))));
    }
    let is_on_volume = |place: &&PathBuf| volumes.iter().any(|volume| place.starts_with(volume));
    let found = match places.iter().filter(|place| has_data(place)).collect::<Vec<_>>()[..] {
        [] => places.iter().find(is_on_volume).unwrap_or(&places[0]),
        [only] => only,
        [first, second, ..] => {
            return Err(ConfigError::Contradiction(format!(
                "both {} and {} contain data: choose one with --data-dir",
                first.display(),
                second.display()
            )));
        }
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
        // The image also has a volume at `var/lib/driftless`.
        for (option, volume, data, expected) in [
            ("", "tls", &[][..], "var/lib/driftless"),
            ("", "default.etcd", &[], "default.etcd"),
            ("", "var/lib/etcd", &["var/lib/driftless/lost+found"], "var/lib/etcd/default.etcd"),
            ("", "var/lib/etcd/pki", &["var/lib/etcd/pki/ca"], "var/lib/driftless"),
            ("", "var/lib/etcd", &["var/lib/etcd/member/wal"], "var/lib/etcd"),
            ("", "bitnami/etcd", &["bitnami/etcd/data/member/wal"], "bitnami/etcd/data"),
            ("", "default.etcd", &["var/lib/driftless/member"], "var/lib/driftless"),
            ("", "tls", &["var/lib/etcd/default.etcd/member"], "var/lib/etcd/default.etcd"),
            ("", "tls", &["default.etcd/member", "var/lib/driftless/member"], "with --data-dir"),
            ("--name=n1", "var/lib/etcd", &["n1.etcd/member"], "n1.etcd"),
            ("--data-dir=d", "tls", &["var/lib/driftless/member"], "d"),
            ("--data-dir=d", "tls", &["var/lib/etcd/d/member"], "var/lib/etcd/d"),
            ("--data-dir=/d", "tls", &["default.etcd/member"], "/d"),
        ] {
            let root = tempfile::tempdir().unwrap();
            for folder in data.iter().chain([&volume]) {
                std::fs::create_dir_all(root.path().join(folder)).unwrap();
            }
            let volumes = [volume, "var/lib/driftless"].map(|volume| root.path().join(volume));
            let arguments = option.split_whitespace().map(String::from);
            let mut given = super::super::given::from_arguments(arguments).unwrap();
            match find_data_dir(&mut given, root.path(), &volumes) {
                Ok(()) => {
                    assert_eq!(given.text(&options::DATA_DIR), root.path().join(expected).to_str());
                }
                Err(error) => assert!(error.to_string().ends_with(expected), "{error}"),
            }
        }
    }
}
