# What this release knows about upstream's patches of daprd. Helm's notes, `kubectl dapr check`, `make upstream` and
# `.ci/newer-upstream` read it. Each list has one line, and one patch for each minor version that upstream maintains.

# The day on which upstream had no newer patches than these.
date: "2027-01-03"
advisories: https://github.com/dapr/dapr/security/advisories
newest: [1.17.21, 1.18.12, 1.19.3]
# The last patches that have closed a vulnerability. Older minor versions have not got these fixes.
securityFixes: [1.17.21, 1.18.12, 1.19.3]
