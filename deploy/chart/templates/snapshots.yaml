{{- if .Values.snapshots.schedule }}
{{- $secret := required "snapshots.schedule needs snapshots.apiSecret" .Values.snapshots.apiSecret }}
{{- $claim := required "snapshots.schedule needs snapshots.claim" .Values.snapshots.claim }}
{{- $owner := dict "root" . "part" .Values.snapshots "name" (printf "%s-snapshot" .Release.Name) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-snapshot
spec:
  schedule: {{ quote .Values.snapshots.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {{- include "grampus.labels" . | nindent 12 }}
            app.kubernetes.io/component: snapshot
          {{- include "grampus.podMetadata" .Values.snapshots | indent 10 }}
        spec:
          {{- include "grampus.pod" $owner | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: snapshot
              image: {{ include "grampus.image" . | quote }}
              securityContext: {{ include "grampus.restricted" . }}
              command: [grampus, cluster, snapshot, "/snapshots/$(POD).tar"]
              env:
                - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                - {name: GRAMPUS_SERVER, value: "https://{{ include "grampus.apiHost" . }}:8470"}
                - {name: GRAMPUS_CA, value: /secrets/api/ca.pem}
                - name: GRAMPUS_TOKEN
                  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: token}}
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots}
                - {name: api, mountPath: /secrets/api, readOnly: true}
          volumes:
            - {name: snapshots, persistentVolumeClaim: {claimName: {{ quote $claim }}}}
            - {name: api, secret: {secretName: {{ quote $secret }}}}
{{- end }}
