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

{{- define "grampus.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "grampus.restricted" -}}
{allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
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
