//! The common code of the fuzz targets. Each checks one parser with any input.

pub mod backup_log;
pub mod codec;
pub mod etcd_files;
pub mod host;
#[path = "../../../crates/server/http2/tests/fuzz/targets.rs"]
pub mod http2;
pub mod log;
#[path = "../../../examples/redis/src/request.rs"]
pub mod redis;
pub mod typed;

/// Writes the first inputs of a target to the directory in `FUZZ_SEEDS`, if it is set.
pub fn write_seeds(seeds: &[Vec<u8>]) {
    if let Some(directory) = std::env::var_os("FUZZ_SEEDS") {
        for (number, seed) in seeds.iter().enumerate() {
            let path = std::path::Path::new(&directory).join(format!("seed-{number}"));
            std::fs::write(path, seed).expect("cargo xtask fuzz has created the directory");
        }
    }
}
