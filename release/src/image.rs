//! Builds container images without Docker, as OCI archives for nodes and registries.
//!
//! An image contains only a program, its shared libraries, CA certificates, and the entries of its user. It runs as a
//! numeric user other than root. Equal files result in an equal image. Images for the local cluster can instead have a
//! root file system as their base, and then run as root.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use provision::command::output;
use serde_json::{Value, json};
use tar::{Builder, EntryType};

use crate::architecture::Architecture;
use crate::oci::{self, Blob, add_file, header};

/// Images without a base run as this user.
pub const USER: &str = "65532:65532";
/// Kubernetes reads only the user id from an image. The group id comes from these files; without them it would be 0,
/// and daprd 1.16 refuses to run.
const ACCOUNTS: [(&str, &[u8]); 2] =
    [("etc/passwd", b"nonroot:x:65532:65532:nonroot:/:/sbin/nologin\n"), ("etc/group", b"nonroot:x:65532:\n")];
const LAYER: &str = "layer.v1.tar";
/// Path of the CA certificates on Debian and most other systems. Programs look for them there.
const CA_CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The environment variables that the image of a service sets.
///
/// glibc gives each thread its own arena, and keeps what was freed in it. The scheduler writes its checkpoints on
/// changing threads, so without a limit its memory keeps growing under a steady load.
pub fn variables_of(service: &str) -> &'static [(&'static str, &'static str)] {
    if service == "scheduler" { &[("MALLOC_ARENA_MAX", "2")] } else { &[] }
}

#[derive(Debug, Clone)]
pub struct Image {
    /// Includes registry and tag.
    pub reference: String,
    /// Path of the program in the image.
    pub entrypoint: String,
    /// Source files on this machine, by path in the image.
    pub files: BTreeMap<String, PathBuf>,
    pub env: BTreeMap<String, String>,
    /// Arguments that always follow the entrypoint.
    arguments: Vec<String>,
    /// A `.tar` file with a root file system below the files.
    pub base: Option<PathBuf>,
    architecture: Architecture,
}

impl Image {
    /// Creates an image of one program, which is `/<name>`, with its shared libraries and CA certificates.
    pub fn of_program(reference: &str, name: &str, program: &Path) -> Result<Self> {
        let entrypoint = format!("/{name}");
        let mut image = Self::empty(reference, &entrypoint).file(&entrypoint, program);
        for library in shared_libraries(program)? {
            // A program of conda-forge looks in `../lib`, which is `/lib` in the image.
            let inside = library.display().to_string();
            image.files.insert(inside.rsplit("/..").next().unwrap_or(&inside).to_owned(), library);
        }
        if Path::new(CA_CERTIFICATES).exists() {
            image.files.insert(CA_CERTIFICATES.into(), CA_CERTIFICATES.into());
        }
        Ok(image)
    }

    /// The same for a service of the control plane, with [its variables](variables_of).
    pub fn of_service(reference: &str, service: &str, program: &Path) -> Result<Self> {
        let image = Self::of_program(reference, service, program)?;
        Ok(variables_of(service).iter().fold(image, |image, (name, value)| image.env(name, value)))
    }

    /// Creates an image of a root file system in a `.tar` file.
    pub fn on_base(reference: &str, base: &Path, entrypoint: &str) -> Self {
        Self { base: Some(base.to_owned()), ..Self::empty(reference, entrypoint) }
    }

    #[must_use]
    pub fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.into());
        self
    }

    #[must_use]
    pub fn file(mut self, inside: &str, from: impl Into<PathBuf>) -> Self {
        self.files.insert(inside.into(), from.into());
        self
    }

    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.insert(name.into(), value.into());
        self
    }

    /// For a program of another architecture than this machine's.
    #[must_use]
    pub fn architecture(self, architecture: Architecture) -> Self {
        Self { architecture, ..self }
    }

    /// Writes an archive that `docker load` reads too, and returns the digest of the image's manifest.
    pub fn write(&self, archive: &Path) -> Result<String> {
        Ok(write_together(std::slice::from_ref(self), archive)?.concat())
    }

    /// Returns the manifest, the configuration, and the layer above the base as `pack` converts it.
    fn parts(&self, base: Option<&Blob>, pack: fn(Blob) -> Result<Blob>) -> Result<[Blob; 3]> {
        let own = Blob::of(LAYER, self.layer().with_context(|| format!("make the layer of {}", self.reference))?);
        let digests: Vec<&str> = base.into_iter().chain([&own]).map(|layer| layer.digest.as_str()).collect();
        let config = Blob::of("config.v1+json", self.config(&digests).to_string().into_bytes());
        let own = pack(own)?;
        let descriptors: Vec<Value> = base.into_iter().chain([&own]).map(Blob::descriptor).collect();
        let manifest =
            Blob::document("manifest.v1+json", json!({ "config": config.descriptor(), "layers": descriptors }));
        Ok([manifest, config, own])
    }

    fn empty(reference: &str, entrypoint: &str) -> Self {
        Self {
            reference: reference.into(),
            entrypoint: entrypoint.into(),
            files: BTreeMap::new(),
            env: BTreeMap::new(),
            arguments: Vec::new(),
            base: None,
            architecture: Architecture::HOST,
        }
    }

    fn config(&self, layer_digests: &[&str]) -> Value {
        let (user, path) = if self.base.is_some() { ("0:0", "/usr/local/bin:/usr/sbin:/usr/bin") } else { (USER, "/") };
        let mut env = vec![format!("PATH={path}")];
        if self.files.contains_key(CA_CERTIFICATES) {
            env.push(format!("SSL_CERT_FILE={CA_CERTIFICATES}"));
        }
        env.extend(self.env.iter().map(|(name, value)| format!("{name}={value}")));
        let entrypoint: Vec<_> = [&self.entrypoint].into_iter().chain(&self.arguments).collect();
        json!({
            "architecture": self.architecture.name(),
            "os": "linux",
            "config": {
                "User": user,
                "Entrypoint": entrypoint,
                "Env": env,
                "WorkingDir": "/",
                "Labels": {
                    "org.opencontainers.image.title": self.entrypoint.trim_start_matches('/'),
                    "org.opencontainers.image.version": self.reference.rsplit(':').next(),
                },
            },
            "rootfs": { "type": "layers", "diff_ids": layer_digests },
        })
    }

    fn layer(&self) -> Result<Vec<u8>> {
        let mut tar = Builder::new(Vec::new());
        for folder in self.folders() {
            let mut header = header(0o755, 0);
            header.set_entry_type(EntryType::Directory);
            tar.append_data(&mut header, folder, std::io::empty())?;
        }
        // Programs need a folder for temporary files, even if the root file system is read-only.
        let mut tmp = header(0o1777, 0);
        tmp.set_entry_type(EntryType::Directory);
        tar.append_data(&mut tmp, "tmp/", std::io::empty())?;
        for (inside, text) in ACCOUNTS.into_iter().filter(|_| self.base.is_none()) {
            add_file(&mut tar, inside, 0o644, text)?;
        }
        for (inside, from) in &self.files {
            let bytes = fs::read(from).with_context(|| format!("read {}", from.display()))?;
            let mode = if inside == CA_CERTIFICATES { 0o644 } else { 0o755 };
            add_file(&mut tar, inside.trim_start_matches('/'), mode, &bytes)?;
        }
        tar.into_inner().context("finish the layer")
    }

    fn folders(&self) -> Vec<String> {
        let mut all = std::collections::BTreeSet::from(["etc/".to_owned()]);
        for inside in self.files.keys() {
            let mut folder = Path::new(inside.trim_start_matches('/')).parent();
            while let Some(path) = folder.filter(|p| !p.as_os_str().is_empty()) {
                all.insert(format!("{}/", path.display()));
                folder = path.parent();
            }
        }
        all.into_iter().collect()
    }
}

/// Writes images with the same base to one archive, which has that base once. Returns the digests of their manifests.
pub fn write_together(images: &[Image], archive: &Path) -> Result<Vec<String>> {
    let base = images.first().and_then(|image| image.base.as_ref());
    ensure!(images.iter().all(|image| image.base.as_ref() == base), "the images have different bases");
    let base = base.map(|base| fs::read(base).with_context(|| format!("read {}", base.display()))).transpose()?;
    let base = base.map(|bytes| Blob::of(LAYER, bytes));
    let (mut entries, mut for_docker, mut digests, mut blobs) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for image in images {
        let [manifest, config, own] = image.parts(base.as_ref(), Ok)?;
        let layers: Vec<String> = base.iter().chain([&own]).map(Blob::path).collect();
        for_docker.push(json!({ "Config": config.path(), "RepoTags": [image.reference], "Layers": layers }));
        let names = json!({ oci::NAME: image.reference, oci::REFERENCE: image.reference });
        entries.push(manifest.described_with("annotations", names));
        digests.push(manifest.digest.clone());
        blobs.extend([config, own, manifest]);
    }
    blobs.extend(base);
    oci::write_archive(archive, &entries, Some(for_docker.into()), &blobs).map(|()| digests)
}

/// Writes an archive with compressed images of several architectures under one index, and returns its digest.
pub fn write_index(name: &str, tag: &str, images: &[Image], archive: &Path) -> Result<String> {
    let (mut manifests, mut blobs) = (Vec::new(), Vec::new());
    for image in images {
        ensure!(image.base.is_none(), "a published image has no base");
        let [manifest, config, own] =
            image.parts(None, |layer| Ok(Blob::of("layer.v1.tar+gzip", oci::gzip(&layer.bytes)?)))?;
        let platform = json!({ "os": "linux", "architecture": image.architecture.name() });
        manifests.push(manifest.described_with("platform", platform));
        blobs.extend([config, own, manifest]);
    }
    let index = Blob::document("index.v1+json", json!({ "manifests": manifests }));
    let digest = index.digest.clone();
    // A node that has imported the archive finds a pinned image only under a name with its digest.
    let names = [
        json!({ oci::NAME: format!("{name}:{tag}"), oci::REFERENCE: tag }),
        json!({ oci::NAME: format!("{name}@{digest}") }),
    ];
    let entries = names.map(|names| index.described_with("annotations", names));
    blobs.push(index);
    oci::write_archive(archive, &entries, None, &blobs)?;
    Ok(digest)
}

/// Returns the shared libraries of a program, including the loader. Static programs have none.
fn shared_libraries(program: &Path) -> Result<Vec<PathBuf>> {
    let mut ldd = Command::new("ldd");
    ldd.arg(program).env("LC_ALL", "C");
    let text = match output(&mut ldd) {
        Ok(text) => text,
        Err(error) if format!("{error:#}").contains("not a dynamic executable") => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    text.lines().filter_map(library_of_line).map(|path| Ok(path.into())).collect()
}

/// Returns the path in a line of `ldd`: `libc.so.6 => /lib/libc.so.6 (0x…)` or `/lib64/ld.so (0x…)`.
fn library_of_line(line: &str) -> Option<&str> {
    let path = line.split_once("=>").map_or(line, |(_, right)| right);
    path.split_whitespace().next().filter(|path| path.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_lines_have_a_library() {
        assert_eq!(library_of_line("\tlibc.so.6 => /lib/x/libc.so.6 (0x00007f)"), Some("/lib/x/libc.so.6"));
        assert_eq!(library_of_line("\t/lib64/ld-linux-x86-64.so.2 (0x00007f)"), Some("/lib64/ld-linux-x86-64.so.2"));
        assert_eq!(library_of_line("\tlinux-vdso.so.1 (0x00007f)"), None);
        assert_eq!(library_of_line("\tstatically linked"), None);
    }

    #[test]
    fn equal_programs_give_equal_archives() {
        let folder = tempfile::tempdir().unwrap();
        let copy = folder.path().join("copy");
        fs::copy("/bin/sh", &copy).unwrap();
        let archive = |program: &Path, name: &str| {
            let archive = folder.path().join(name);
            Image::of_program("localhost/x:1", "sh", program).unwrap().write(&archive).unwrap();
            fs::read(archive).unwrap()
        };
        assert!(archive(Path::new("/bin/sh"), "one.tar") == archive(&copy, "two.tar"), "the archives differ");
    }

    #[test]
    fn only_the_image_of_the_scheduler_limits_the_arenas_of_glibc() {
        let limits = |service| {
            let config = Image::of_service("localhost/x:1", service, Path::new("/bin/sh")).unwrap().config(&[]);
            config["config"]["Env"].as_array().unwrap().contains(&json!("MALLOC_ARENA_MAX=2"))
        };
        assert_eq!(["scheduler", "sentry"].map(limits), [true, false]);
    }

    #[test]
    fn an_image_has_the_program_with_its_libraries_and_an_unprivileged_user() {
        let folder = tempfile::tempdir().unwrap();
        let archive = folder.path().join("image.tar");
        let image = Image::of_program("localhost/x:1", "sh", Path::new("/bin/sh")).unwrap();
        image.write(&archive).unwrap();
        assert!(image.files.keys().any(|file| file.contains("libc.so")), "{:?}", image.files);
        let config = image.config(&["sha256:0"]);
        assert_eq!(config["config"]["User"], USER);
        assert_eq!(config["config"]["Entrypoint"][0], "/sh");
        let labels = json!({ "org.opencontainers.image.title": "sh", "org.opencontainers.image.version": "1" });
        assert_eq!(config["config"]["Labels"], labels);
    }
}
