{{- define "grampus.image" -}}
{{ required "set image to one that you have built from the Containerfile" .Values.image }}
{{- end }}

{{- define "grampus.labels" -}}
app.kubernetes.io/name: grampus
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "grampus.serverLabels" -}}
{{ include "grampus.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{- define "grampus.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "grampus.apiHost" -}}
{{ .Release.Name }}-api.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "grampus.peers" -}}
{{- range $n := until (int .Values.servers.replicas) -}}
{{ if $n }},{{ end }}{{ $.Release.Name }}-{{ $n }}.{{ include "grampus.domain" $ }}:8470
{{- end }}
{{- end }}

{{- /* Values may be missing, because `helm upgrade --reuse-values` ignores new defaults. */}}
{{- define "grampus.accountName" -}}
{{- $account := .part.serviceAccount | default dict }}
{{- $account.name | default (ternary .name "" (not (empty $account.annotations))) }}
{{- end }}

{{- /* These take a dict with `root`, the `part` of the values, and the `name` of its object. */}}
{{- define "grampus.account" -}}
{{- $account := .part.serviceAccount | default dict }}
{{- if and $account.name $account.annotations }}
{{- fail "set serviceAccount.name for an existing account, or annotations for a new one, but not both" }}
{{- end }}
{{- with $account.annotations }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $.name }}
  annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "grampus.pod" -}}
{{- with include "grampus.accountName" . -}}
serviceAccountName: {{ quote . }}
{{ end -}}
automountServiceAccountToken: {{ dig "mountToken" false (.part.serviceAccount | default dict) }}
enableServiceLinks: false
imagePullSecrets: {{ toJson .root.Values.imagePullSecrets }}
nodeSelector: {{ toJson (.part.nodeSelector | default dict) }}
tolerations: {{ toJson (.part.tolerations | default list) }}
{{- with .part.affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- with .part.runtimeClassName }}
runtimeClassName: {{ quote . }}
{{- end }}
{{- with .part.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  {{- if not .root.Values.platformUser }}
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- /* Continues the labels of a pod. */}}
{{- define "grampus.podMetadata" -}}
{{- range $key, $value := .podLabels }}
  {{ quote $key }}: {{ quote $value }}
{{- end }}
{{- with .podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "grampus.restricted" -}}
{allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}

{{- define "grampus.logEnv" -}}
{{- range $key, $value := .root.Values.log }}
{{- $name := printf "GRAMPUS_LOG_%s" (upper $key) }}
{{- if not (hasKey ($.part.env | default dict) $name) }}
- {name: {{ $name }}, value: {{ $value }}}
{{- end }}
{{- end }}
{{- end }}

{{- define "grampus.env" -}}
{{- range $name, $value := . }}
{{- if kindIs "map" $value }}
- {name: {{ quote $name }}, valueFrom: {{ toJson $value.valueFrom }}}
{{- else if kindIs "string" $value }}
- {name: {{ quote $name }}, value: {{ quote $value }}}
{{- else }}
{{- /* Without toJson, Helm writes 1000000 as 1e+06. */}}
- {name: {{ quote $name }}, value: {{ toJson $value | quote }}}
{{- end }}
{{- end }}
{{- end }}
