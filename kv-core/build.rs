//! Stamps kv-core and kv-sim with a hash of their sources, so that a recording or a share link can say which
//! build produced it. No version control is needed for that: the same sources give the same stamp.
//!
//! The build script of kv-sim is a link to this file, which `cargo package` replaces with a copy.

use std::fs;
use std::path::{Path, PathBuf};

fn main() {
    // Cargo runs this script in the folder of the package.
    let mut files = Vec::new();
    collect(Path::new("src"), &mut files);
    files.sort();
    let mut all = Vec::new();
    for file in &files {
        all.extend_from_slice(file.to_string_lossy().replace('\\', "/").as_bytes());
        all.extend_from_slice(&fs::read(file).expect("a source file can be read"));
    }
    println!("cargo::rerun-if-changed=src");
    println!("cargo::rustc-env=KV_BUILD={:016x}", seahash::hash(&all));
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the source folder can be listed") {
        let path = entry.expect("a folder entry can be read").path();
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}
