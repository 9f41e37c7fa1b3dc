//! The Debian packages that tests and releases need on the machine. Missing ones are installed with `apt-get` where
//! possible.

use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail};

use crate::command::{self, find};
use crate::progress::say;
use crate::retry::retried;

/// A Debian package, and a check whether its contents are installed.
#[derive(Debug)]
pub struct Need {
    package: &'static str,
    is_there: fn() -> bool,
}

/// Packages that every kind of local test cluster needs.
pub const CLUSTER: &[Need] = &[
    Need { package: "golang-go", is_there: || find("go").is_some() },
    Need { package: "make", is_there: || find("make").is_some() },
    Need { package: "curl", is_there: || find("curl").is_some() },
];

/// Packages for the shell commands in the documentation, which a test runs.
pub const DOCUMENTS: &[Need] = &[
    Need { package: "jq", is_there: || find("jq").is_some() },
    Need { package: "openssl", is_there: || find("openssl").is_some() },
];

/// Packages to run Podman in a network namespace.
pub const PODMAN: &[Need] = &[
    Need { package: "podman", is_there: || find("podman").is_some() },
    Need { package: "netavark", is_there: || is_helper_of_podman("netavark") },
    Need { package: "aardvark-dns", is_there: || is_helper_of_podman("aardvark-dns") },
    Need { package: "runc", is_there: || find("runc").is_some() },
    Need { package: "iptables", is_there: || find("iptables").is_some() },
    Need { package: "iproute2", is_there: || find("ip").is_some() },
    Need { package: "util-linux", is_there: || find("nsenter").is_some() },
];

/// Packages to build a Debian root file system.
pub const BOOTSTRAP: &[Need] = &[
    Need { package: "mmdebstrap", is_there: || find("mmdebstrap").is_some() },
    Need {
        package: "debian-archive-keyring",
        is_there: || Path::new("/usr/share/keyrings/debian-archive-keyring.gpg").exists(),
    },
];

/// The browser that tests the pages of `kubectl dapr ui`.
pub const BROWSER: &[Need] = &[Need { package: "chromium", is_there: || find("chromium").is_some() }];

/// Cross compiler and C library for building arm64 programs.
pub const CROSS_TO_ARM64: &[Need] = &[
    Need { package: "gcc-aarch64-linux-gnu", is_there: || find("aarch64-linux-gnu-gcc").is_some() },
    Need { package: "libc6-dev-arm64-cross", is_there: || Path::new("/usr/aarch64-linux-gnu/lib/libc.a").exists() },
];
pub const CROSS_TO_AMD64: &[Need] = &[
    Need { package: "gcc-x86-64-linux-gnu", is_there: || find("x86_64-linux-gnu-gcc").is_some() },
    Need { package: "libc6-dev-amd64-cross", is_there: || Path::new("/usr/x86_64-linux-gnu/lib/libc.a").exists() },
];

/// The emulator that runs programs built for another CPU architecture.
pub const QEMU: &[Need] = &[Need { package: "qemu-user", is_there: || find("qemu-aarch64").is_some() }];

pub const MAVEN: &[Need] = &[Need { package: "maven", is_there: || find("mvn").is_some() }];

pub const PIP: &[Need] = &[Need {
    package: "python3-pip",
    is_there: || command::succeeds(Command::new("python3").args(["-m", "pip", "--version"])),
}];

/// Whether [`ensure`] can install packages.
fn can_install() -> bool {
    rustix::process::geteuid().is_root() && find("apt-get").is_some()
}

/// Whether the packages are installed, or [`ensure`] may install them.
pub fn are_available(needs: &[Need]) -> bool {
    can_install() || needs.iter().all(|need| (need.is_there)())
}

/// Installs missing packages if the user is root and there is `apt-get`. Otherwise the error lists them.
pub fn ensure(needs: &[Need]) -> Result<()> {
    // The lock serializes the calls, because a second `apt-get` would fail on the lock of the first. The flag says
    // whether `apt-get update` has already run.
    static HAS_LISTS: Mutex<bool> = Mutex::new(false);
    let mut has_lists = HAS_LISTS.lock().unwrap_or_else(PoisonError::into_inner);
    let missing: Vec<&str> = needs.iter().filter(|need| !(need.is_there)()).map(|need| need.package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let list = missing.join(" ");
    if !can_install() {
        bail!("these Debian packages or their equivalents are missing: {list}; install them and try again");
    }
    say(format!("installing Debian packages: {list}"));
    let apt = |arguments: &[&str]| {
        retried(|| command::output(Command::new("apt-get").env("DEBIAN_FRONTEND", "noninteractive").args(arguments)))
    };
    if !*has_lists {
        apt(&["update", "-qq"])?;
        *has_lists = true;
    }
    let mut install = vec!["install", "-y", "-qq", "--no-install-recommends"];
    install.extend(&missing);
    apt(&install)?;
    Ok(())
}

fn is_helper_of_podman(name: &str) -> bool {
    let folders = ["/usr/lib", "/usr/libexec", "/usr/local/lib", "/usr/local/libexec"];
    folders.iter().any(|folder| Path::new(folder).join("podman").join(name).exists())
}
