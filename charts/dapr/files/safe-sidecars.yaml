# The first patch of each release of daprd without published vulnerabilities, for Helm's notes and `kubectl dapr check`.
- 1.17.19
- 1.18.11
- 1.19.2
