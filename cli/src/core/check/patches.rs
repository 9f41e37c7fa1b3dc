//! What this release knows about upstream's patch releases of daprd: the newest ones, and those that fix
//! vulnerabilities. The list is compiled in from the chart.

use std::sync::LazyLock;

use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use rules::sidecar::annotations::parse_release;
use serde::Deserialize;

use super::verdict::Verdict;

const LIST: &str = include_str!("../../../../charts/dapr/files/safe-sidecars.yaml");
const MONTH: SignedDuration = SignedDuration::from_hours(31 * 24);

/// The parsed content of the chart's `files/safe-sidecars.yaml`, whose comments describe the fields.
pub static KNOWN: LazyLock<Patches> =
    LazyLock::new(|| serde_yaml::from_str(LIST).expect("every test of `check` reads this list"));

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Patches {
    date: Date,
    advisories: String,
    newest: Vec<String>,
    security_fixes: Vec<String>,
}

impl Patches {
    /// The row that names the newest known patches, with a note if that knowledge is over a month old. Its status is
    /// always ok, because `--strict` must not begin to fail just because time passes.
    pub fn verdict(&self, now: Timestamp) -> Verdict {
        let Self { date, advisories, newest, .. } = self;
        let known = format!("on {date} the newest patches of daprd were {}", newest.join(", "));
        let is_old = Offset::UTC.to_datetime(now).duration_since((*date).into()) > MONTH;
        let note = "that date is over a month ago, so newer patches are likely; choose one with the value global.tag";
        Verdict::ok(format!("{known}; advisories: {advisories}")).noting(is_old.then_some(note))
    }

    /// If this version of daprd has published vulnerabilities, returns the oldest later version that fixes them.
    pub fn remedy(&self, version: &str) -> Option<Remedy<'_>> {
        let found = parse_release(version)?;
        let mut fixes = self.security_fixes.iter().filter_map(|patch| Some((patch, parse_release(patch)?)));
        let (patch, fixed) = fixes.find(|(_, fixed)| fixed[..2] >= found[..2])?;
        (found < fixed).then(|| Remedy { patch, unfixed: (fixed[..2] != found[..2]).then_some([found[0], found[1]]) })
    }
}

pub struct Remedy<'a> {
    pub patch: &'a str,
    /// Set if the fix needs a newer minor version. It holds the major and minor number of the current version, none of
    /// whose patches has the fixes.
    pub unfixed: Option<[u32; 2]>,
}
