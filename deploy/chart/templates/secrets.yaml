{{- if .Values.createSecrets }}
{{- range $kind, $keys := dict "cluster" (list "secret") "workers" (keys .Values.workers | sortAlpha) }}
{{- $name := printf "%s-%s" $.Release.Name $kind }}
{{- $existing := (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
data:
  {{- range $keys }}
  {{ quote . }}: {{ get $existing . | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
{{- end }}
{{- $scales := .Values.workerDefaults.maxReplicas }}
{{- range .Values.workers }}
{{- $scales = or $scales (get (. | default dict) "maxReplicas") }}
{{- end }}
{{- if $scales }}
{{- $name := printf "%s-keda" .Release.Name }}
---
# KEDA insists on a client certificate. The servers never ask for it, and it grants nothing.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $made := genSelfSignedCert "keda" nil nil 3650 }}
  tls.crt: {{ b64enc $made.Cert }}
  tls.key: {{ b64enc $made.Key }}
  {{- end }}
{{- end }}
{{- end }}
