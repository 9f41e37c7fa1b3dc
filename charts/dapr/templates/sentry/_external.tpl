{{/*
The issuer from an external authority. All of these take dapr_sentry.externalIssuer. The settings are variables, because
upstream's image would refuse unknown flags.
*/}}
{{- define "dapr.externalIssuerEnv" -}}
{{- $settings := dict "EXTERNAL_ALLOW_OUTAGE" (ternary "true" "" (eq .allowOutage true)) -}}
{{- if .trustAnchors -}}
{{- $settings = merge $settings (dict "EXTERNAL_TRUST_ANCHORS" .trustAnchors "EXTERNAL_ISSUER_LIFETIME" .lifetime) -}}
{{- end -}}
{{- with .openbao }}{{ if .address -}}
{{- $settings = merge $settings (dict
  "OPENBAO_ADDRESS" .address
  "OPENBAO_CA" .caPEM
  "OPENBAO_NAMESPACE" .namespace
  "OPENBAO_AUTH_MOUNT" .authMount
  "OPENBAO_ROLE" .role
  "OPENBAO_PKI_MOUNT" .pkiMount
  "OPENBAO_PATH_LENGTH" (include "dapr.text" .pathLength)
  "OPENBAO_PERMITTED_DNS_DOMAINS" (join "," .permittedDNSDomains)) -}}
{{- end }}{{ end -}}
{{- with .certManager.issuerRef }}{{ if .name -}}
{{- $settings = merge $settings (dict "CERT_MANAGER_ISSUER_NAME" .name "CERT_MANAGER_ISSUER_KIND" .kind "CERT_MANAGER_ISSUER_GROUP" .group) -}}
{{- end }}{{ end -}}
{{- range $name, $value := $settings }}{{ if $value }}
- name: DAPRCP_SENTRY_{{ $name }}
  value: {{ toJson $value }}
{{- end }}{{ end -}}
{{- end -}}

{{/*
Returns the connections to OpenBao as a JSON list. A NetworkPolicy sees the port of a pod, which is usually 8200 whatever
the port of its Service is.
*/}}
{{- define "dapr.toOpenBao" -}}
{{- $flows := list -}}
{{- with .openbao }}{{ if .address -}}
{{- $url := urlParse .address -}}
{{- $port := regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default (ternary "80" "443" (eq $url.scheme "http")) -}}
{{- $flows = list (dict "ports" (uniq (list $port "8200")) "peers" .networkPeers) -}}
{{- end }}{{ end -}}
{{ toJson $flows }}
{{- end -}}

{{/* Takes dapr_sentry. */}}
{{- define "dapr.refusePartialIssuer" -}}
{{- $external := .externalIssuer -}}
{{- $isNamed := or $external.openbao.address $external.certManager.issuerRef.name -}}
{{- if and $external.openbao.address $external.certManager.issuerRef.name -}}
{{- fail "dapr_sentry.externalIssuer has openbao.address and certManager.issuerRef.name: set one of them" -}}
{{- end -}}
{{- if and $isNamed (not (contains "-----BEGIN CERTIFICATE-----" $external.trustAnchors)) -}}
{{- fail "dapr_sentry.externalIssuer names an authority, so dapr_sentry.externalIssuer.trustAnchors must have the PEM of its root" -}}
{{- end -}}
{{- range $name, $pem := dict "trustAnchors" $external.trustAnchors "openbao.caPEM" $external.openbao.caPEM -}}
{{- if contains "PRIVATE KEY" (toString $pem) -}}
{{- fail (printf "dapr_sentry.externalIssuer.%s has a private key, which would be readable in sentry's Deployment: give only certificates" $name) -}}
{{- end -}}
{{- end -}}
{{- if and $external.trustAnchors (not $isNamed) -}}
{{- fail "dapr_sentry.externalIssuer has trustAnchors, but names no authority: set openbao.address or certManager.issuerRef.name, or remove trustAnchors too to move back to sentry's own root" -}}
{{- end -}}
{{- if and $isNamed .tls.root.certPEM -}}
{{- fail "dapr_sentry.externalIssuer names an authority, but each upgrade would restore the certificate authority in dapr_sentry.tls: remove its root.certPEM, issuer.certPEM and issuer.keyPEM. The running sentry keeps its current CA until it has moved to the external one" -}}
{{- end -}}
{{- if and $isNamed (ne .mode "kubernetes") -}}
{{- fail (printf "dapr_sentry.externalIssuer names an authority, but with dapr_sentry.mode=%s sentry cannot write the Secret dapr-trust-bundle: set it to kubernetes" .mode) -}}
{{- end -}}
{{- end -}}
