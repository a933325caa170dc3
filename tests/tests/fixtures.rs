//! This release opens all that earlier ones have stored. `tests/fixtures/` has a folder for each of them.
//!
//! A *fixture* is an archive with the data folders of three nodes in some [state](states), and with the [answers] that
//! their program gave. [`record`] makes the fixtures of a release. The other modules open them, or test what is refused.

mod answers;
mod archive;
mod clusters;
mod contents;
mod mixed;
mod record;
mod refused;
mod saved;
mod single_node;
mod states;
mod switchboard;
mod trio;

use std::cell::OnceCell;
use std::fs;
use std::path::{Path, PathBuf};

use kv_tests::Cluster;

/// The release before this one.
const EARLIER: &str = "0.5.0";

/// The oldest release whose data opens. Its only node has cluster version 4.
const OLDEST: &str = "0.4.0";

/// The folder with the fixtures of a release.
fn folder_of(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(release)
}

/// The file or folder with this name, of each release that has one.
fn in_all_releases(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(folder_of("")).unwrap();
    let paths = releases.map(|release| release.unwrap().path().join(name));
    let found: Vec<PathBuf> = paths.filter(|path| path.exists()).collect();
    assert!(!found.is_empty(), "no release has {name}");
    found
}

/// Starts three nodes with this program, in an empty cluster that the earlier release has founded. Whichever program
/// it is, the cluster has that release's version.
pub(crate) fn earlier_cluster(program: &Path) -> Cluster {
    let first_address = OnceCell::new();
    Cluster::start_each(3, |position, node| {
        let address = node.address.clone();
        node.drop_argument("--cluster");
        node.add_arguments(&["--listen", &address]);

        let first_address = first_address.get_or_init(|| address);
        if position == 0 {
            archive::unpack(&folder_of(EARLIER).join(record::EMPTY_NODE), node.folder());
        } else {
            node.add_arguments(&["--join", first_address]);
        }
        node.use_program(program)
    })
}
