//! Follows the manual's pages on running a cluster. In a network namespace, their fixed ports are free.

use super::{blocks, follow_recipe};

const CLUSTER: &str = include_str!("../../../../docs/cluster.md");
const MONITORING: &str = include_str!("../../../../docs/monitoring.md");
const BACKUP: &str = include_str!("../../../../docs/backup.md");

/// Stand-ins for the programs that encrypt and upload a backup.
const UPLOAD_TOOLS: &str = r#"
kv() { "$KV" "$@"; }
age() { cat; }
aws() { if [ $3 = - ]; then cat > bucket; else cat bucket; fi; }
"#;

#[test]
#[ignore = "needs namespaces"]
fn a_cluster_starts_streams_a_backup_and_grows() {
    let start = blocks(CLUSTER, "Start nodes").concat();
    let restart = blocks(MONITORING, "Rolling restart").concat();
    let upload = blocks(BACKUP, "Encrypt and upload").concat();
    let grow = blocks(CLUSTER, "Use larger machines and several racks").concat();
    let script = format!(
        r#"wait_for() {{ kv ready --wait 60 --addr 127.0.0.1:800$((started += 1)); }}
        ssh() {{ echo "restart $1"; }}
        {start}
        healthy "$KV" status
        {restart}
        bash -ec '{UPLOAD_TOOLS}{upload}' 2>&1 | grep -o 'the backup is intact'
        {grow}
        for port in 8001 8002 8003 8004; do healthy "$KV" status --addr 127.0.0.1:$port; done"#
    );
    let expected = ["restart a", "restart b", "restart c", "the backup is intact"];
    assert_eq!(follow_recipe(&script, &[]), expected);
}
