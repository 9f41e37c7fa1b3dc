{{/*
Refuses an installation that cannot use what `helm uninstall` has left.
Each template takes dict "root" . "v" values "installed" the result of `dapr.lookUp`
*/}}

{{/* The end of a refusal, with the command that removes all leftovers. Empty if a control plane is installed. */}}
{{- define "dapr.orStartAnew" -}}
{{- if .installed.isLeftover -}}
. An uninstalled release has left this. To start anew instead, delete its certificate authority and its jobs: kubectl delete secret,configmap,service,pvc --namespace {{ .root.Release.Namespace }} --selector 'app in (dapr-sentry,dapr-placement-server,dapr-scheduler-server)'
{{- end -}}
{{- end -}}

{{/* Helm adopts only the objects of a release with the same name. */}}
{{- define "dapr.refuseForeignLeftover" -}}
{{- $owner := dig "annotations" "meta.helm.sh/release-name" .root.Release.Name .installed.bundle -}}
{{- if and .installed.isLeftover (not .v.dapr_sentry.tls.external) (ne $owner .root.Release.Name) -}}
{{- fail (printf "this is release %s, but Secret dapr-trust-bundle with the certificate authority belongs to release %s. Install with that name, or use --take-ownership and global.allowDisruptiveUpgrade=true%s" .root.Release.Name $owner (include "dapr.orStartAnew" .)) -}}
{{- end -}}
{{- end -}}

{{/* Sentry does not start with an expired certificate authority, unless the values or another tool provide a new one. */}}
{{- define "dapr.refuseExpiredLeftover" -}}
{{- $sentry := .v.dapr_sentry -}}
{{- if and .installed.isLeftover (not (or $sentry.tls.external $sentry.tls.root.certPEM $sentry.externalIssuer.trustAnchors)) -}}
{{- $issuers := get .installed.bundleData (default "issuer.crt" .v.global.issuerFilenames.cert) | b64dec | include "dapr.expiries" | fromJsonArray -}}
{{- $roots := include "dapr.expiries" .installed.anchors | fromJsonArray | sortAlpha -}}
{{- range compact (list (first $issuers) (last $roots)) -}}
{{- if lt . (dateInZone "20060102150405" now "UTC") -}}
{{- fail (printf "the certificate authority in Secret dapr-trust-bundle expired on %s, so sentry would not start. Store a valid one there%s" (regexReplaceAll "^(....)(..)(..).*" . "$1-$2-$3") (include "dapr.orStartAnew" $)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Takes a PEM. Returns a JSON list with the expiry of each certificate, as YYYYMMDDhhmmss. Helm cannot parse certificates,
so this searches their DER for two times in a row. A time before 2050 is written without its century.
*/}}
{{- define "dapr.expiries" -}}
{{- $expiries := list -}}
{{- range regexFindAll "-----BEGIN CERTIFICATE-----[^-]+" . -1 -}}
{{- $hex := trimPrefix "-----BEGIN CERTIFICATE-----" . | nospace | b64dec | printf "%x" -}}
{{- with regexFind "(3[0-9]){12}5a(170d|180f)(3[0-9])+5a" $hex -}}
{{- $digits := regexReplaceAll "3(.)" (substr 30 -1 . | trimSuffix "5a") "$1" -}}
{{- $expiries = append $expiries (print "20" $digits | trunc -14) -}}
{{- end -}}
{{- end -}}
{{ toJson $expiries }}
{{- end -}}
