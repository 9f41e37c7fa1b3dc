//! The parts of images, and archives in the OCI image layout. Equal contents give equal bytes.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};
use provision::command::output;
use serde_json::{Value, json};
use tar::{Builder, Header};

/// The annotation from which containerd takes the name of an imported image.
pub const NAME: &str = "io.containerd.image.name";
/// The annotation by which other programs choose an image of an archive.
pub const REFERENCE: &str = "org.opencontainers.image.ref.name";

/// A part of an image.
pub struct Blob {
    /// The end of the media type.
    kind: &'static str,
    pub digest: String,
    pub bytes: Vec<u8>,
}

impl Blob {
    pub fn of(kind: &'static str, bytes: Vec<u8>) -> Self {
        Self { kind, digest: format!("sha256:{}", sha256(&bytes)), bytes }
    }

    /// A manifest or an index.
    pub fn document(kind: &'static str, mut fields: Value) -> Self {
        fields["schemaVersion"] = 2.into();
        fields["mediaType"] = media_type(kind).into();
        Self::of(kind, fields.to_string().into_bytes())
    }

    pub fn descriptor(&self) -> Value {
        json!({ "mediaType": media_type(self.kind), "digest": self.digest, "size": self.bytes.len() })
    }

    /// The descriptor with one more field.
    pub fn described_with(&self, field: &str, value: Value) -> Value {
        let mut descriptor = self.descriptor();
        descriptor[field] = value;
        descriptor
    }

    /// Path in the archive.
    pub fn path(&self) -> String {
        format!("blobs/{}", self.digest.replace(':', "/"))
    }
}

fn media_type(kind: &str) -> String {
    format!("application/vnd.oci.image.{kind}")
}

/// The file `index.json` of a layout.
pub fn table_of_contents(entries: &[Value]) -> String {
    json!({ "schemaVersion": 2, "manifests": entries }).to_string()
}

/// `for_docker` is the file `manifest.json`, which `docker load` needs.
pub fn write_archive(archive: &Path, entries: &[Value], for_docker: Option<Value>, blobs: &[Blob]) -> Result<()> {
    if let Some(folder) = archive.parent() {
        fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    }
    let mut tar = Builder::new(File::create(archive).with_context(|| format!("create {}", archive.display()))?);
    add_file(&mut tar, "oci-layout", 0o644, br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    add_file(&mut tar, "index.json", 0o644, table_of_contents(entries).as_bytes())?;
    if let Some(manifest) = for_docker {
        add_file(&mut tar, "manifest.json", 0o644, manifest.to_string().as_bytes())?;
    }
    for blob in blobs {
        add_file(&mut tar, &blob.path(), 0o644, &blob.bytes)?;
    }
    tar.finish().with_context(|| format!("finish {}", archive.display()))
}

/// A tar header with the time 0, and root as the owner.
pub fn header(mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

pub fn add_file<W: Write>(tar: &mut Builder<W>, path: &str, mode: u32, bytes: &[u8]) -> Result<()> {
    let mut header = header(mode, bytes.len() as u64);
    header.set_entry_type(tar::EntryType::Regular);
    tar.append_data(&mut header, path, bytes).with_context(|| format!("add {path}"))
}

pub fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("content");
    fs::write(&file, bytes)?;
    output(Command::new("gzip").arg("--no-name").arg(&file))?;
    Ok(fs::read(file.with_extension("gz"))?)
}

pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
