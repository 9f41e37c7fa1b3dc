apiVersion: v2
name: dapr
description: Dapr control plane for Kubernetes. A drop-in replacement of upstream's chart of the same version.
type: application
# Both are the version of the Dapr runtime: the dapr CLI selects the chart by it, and
# expects it as the tag of the operator's image.
version: 1.19.3
appVersion: 1.19.3
icon: https://dapr.io/images/dapr.svg
