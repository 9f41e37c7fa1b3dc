//! Small volumes for the scheduler, and the files on them. The usual volumes are folders on this machine's disk, which no
//! test may fill.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster::Cluster;
use cluster::control_plane::helm::NAMESPACE;
use cluster::kind::addons::local_volume;
use cluster::nodes::{self, Nodes};
use programs::progress::say;
use serde_json::json;

pub const CLASS: &str = "small";
pub const SIZE: &str = "256Mi";
/// Each node has a volume for every replica. An empty one takes no memory.
const FOLDERS: [&str; 3] = ["/var/small-volumes/0", "/var/small-volumes/1", "/var/small-volumes/2"];

const MOUNT: &str = r#"for folder; do mkdir -p "$folder"; mount -t tmpfs -o size=256m,mode=755 small "$folder"; done"#;
/// The memory is free as soon as no pod has the volume.
const UNMOUNT: &str = r#"for folder; do if mountpoint -q "$folder"; then umount --lazy "$folder"; fi; done"#;
/// Goes to the folder of the store.
const ENTER: &str = r#"store=$(find "$0" -name jobs.redb 2>/dev/null | head -n 1); [ -n "$store" ]; cd "${store%/*}""#;
/// Writes until `$1` bytes are free. The replica may take some of them meanwhile.
const FILL: &str = r#"[ "$(stat --file-system --format=%T .)" = tmpfs ]
free=$(($(stat --file-system --format='%a * %S' .)))
head --bytes=$((free - $1)) /dev/zero >>"$0/foreign" || true"#;
/// Flips a bit in the middle of the largest file that matches `$1`.
const FLIP: &str = r#"file=$(find jobs.redb.d -type f -path "$1" -printf '%s %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2)
size=$(stat --format=%s "$file")
byte=$(od -A n -t u1 -j $((size / 2)) -N 1 "$file")
printf "\\$(printf %o $(($byte ^ 1)))" | dd of="$file" bs=1 seek=$((size / 2)) conv=notrunc,nocreat status=none
echo "byte $((size / 2)) of $file""#;

/// A snapshot is a copy beside the volume, on the node's own disk.
const SNAPSHOT: &str = r#"rm -rf "$0.snapshot"; cp --archive "$0" "$0.snapshot""#;
const RESTORE: &str = r#"cd /; find "$0" -mindepth 1 -delete; cp --archive "$0.snapshot/." "$0"; rm -r "$0.snapshot""#;

/// Volumes in the memory of the nodes. They are removed when this is dropped.
pub struct SmallVolumes(Cluster);

impl SmallVolumes {
    pub fn offer(cluster: &Cluster) -> Result<Self> {
        let volumes = Self(cluster.clone());
        // An interrupted test may have left them.
        volumes.remove("--timeout=1m")?;
        volumes.on_all_folders(MOUNT)?;
        let mut items = vec![json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": { "name": CLASS },
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        })];
        for node in nodes::ALL {
            for (number, folder) in FOLDERS.into_iter().enumerate() {
                let mut volume = local_volume(node, number, folder);
                volume["metadata"]["name"] = format!("{CLASS}-{node}-{number}").into();
                volume["spec"]["storageClassName"] = CLASS.into();
                volume["spec"]["capacity"]["storage"] = SIZE.into();
                items.push(volume);
            }
        }
        for item in &mut items {
            item["metadata"]["labels"] = json!({ "class": CLASS });
        }
        cluster.admin().apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }))?;
        Ok(volumes)
    }

    fn on_all_folders(&self, script: &str) -> Result<()> {
        self.0.nodes()?.run_on_all(&[&["sh", "-ec", script, "sh"][..], &FOLDERS[..]].concat())
    }

    /// A volume that is in use disappears with its claim. `waiting`: the flag of kubectl that says how long to wait.
    fn remove(&self, waiting: &str) -> Result<()> {
        let selector = format!("--selector=class={CLASS}");
        let deleted = self.0.kubectl(&["delete", "persistentvolumes,storageclasses", &selector, waiting]);
        deleted.and(self.on_all_folders(UNMOUNT))
    }
}

impl Drop for SmallVolumes {
    fn drop(&mut self) {
        if let Err(error) = self.remove("--wait=false") {
            say(format!("the small volumes are still there: {error:#}"));
        }
    }
}

/// The volume of one replica.
pub struct Volume {
    nodes: Nodes,
    node: String,
    folder: String,
}

impl Volume {
    pub fn of(cluster: &Cluster, pod: &str) -> Result<Self> {
        let field = |object: String, path: &str| {
            cluster.kubectl(&["get", "--namespace", NAMESPACE, &object, &format!("--output=jsonpath={{{path}}}")])
        };
        let name = field(format!("pvc/dapr-scheduler-data-dir-{pod}"), ".spec.volumeName")?;
        let folder = field(format!("pv/{name}"), ".spec.local.path")?;
        anyhow::ensure!(FOLDERS.contains(&folder.as_str()), "{pod} has the volume {folder}, which is no small one");
        Ok(Self { nodes: cluster.nodes()?, node: field(format!("pod/{pod}"), ".spec.nodeName")?, folder })
    }

    /// Runs a script in the folder of the store. `$0` is the volume.
    fn run(&self, script: &str, argument: &str) -> Result<String> {
        self.nodes.run(&self.node, &["sh", "-ec", &format!("{ENTER}\n{script}"), &self.folder, argument])
    }

    /// Takes all free space but `left` bytes with a foreign file.
    pub fn fill(&self, left: usize) -> Result<()> {
        self.run(FILL, &left.to_string()).map(drop)
    }

    pub fn make_room(&self) -> Result<()> {
        self.run(r#"rm "$0/foreign""#, "").map(drop)
    }

    /// Flips a bit in the log.
    pub fn flip_bit(&self) -> Result<()> {
        self.run(FLIP, "*/log/r-*.wal").map(|place| say(format!("flipped a bit in {}", place.trim())))
    }

    /// Copies all files. The replica must be suspended, so that they are of one moment.
    pub fn take_snapshot(&self) -> Result<()> {
        self.run(SNAPSHOT, "").map(drop)
    }

    /// Replaces all files by those of the snapshot. The replica must not run.
    pub fn restore_snapshot(&self) -> Result<()> {
        self.run(RESTORE, "").map(drop)
    }

    /// Inode and path of each file.
    pub fn files(&self) -> Result<BTreeSet<String>> {
        Ok(self.run(r"find . -type f -printf '%i %p\n'", "")?.lines().map(str::to_owned).collect())
    }
}
