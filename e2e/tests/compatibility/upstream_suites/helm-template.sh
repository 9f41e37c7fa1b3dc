#!/usr/bin/env bash
# Renders the chart $CHART with $HELM for a case that names upstream's chart, as its last argument, and its templates.
set -euo pipefail

# Prints our file for one like charts/dapr_sentry/templates/dapr_sentry_deployment.yaml.
ours() {
  local subchart name file
  IFS=/ read -r _ subchart _ name <<<"$1"
  file=templates/${subchart##*_}/${name#"${subchart}_"}
  [[ -f $CHART/$file ]] || file=${file%.yaml}s.yaml
  echo "$file"
}

arguments=()
while (($# > 1)); do
  if [[ $1 == --show-only ]]; then arguments+=("$1" "$(ours "$2")"); else arguments+=("$1" "$2"); fi
  shift 2
done
# A case may stop this process before it has read the output.
trap '' INT
# Cases also look for the names of upstream's templates in the output.
"$HELM" template "$CHART" "${arguments[@]}" | sed -E 's|^# Source: dapr/templates/([a-z]+)/|&dapr_\1_|'
