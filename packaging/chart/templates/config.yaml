{{- $name := include "oncelog.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  keeps-deleted-topics: {{ include "oncelog.keepsDeleted" . | quote }}
  server.properties: | {{- include "oncelog.properties" . | nindent 4 }}
{{- if not .Values.existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
{{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
{{- else }}
  {{- $ca := genCA (print $name " authority") 3650 }}
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
  admin-password: {{ randAlphaNum 26 | b64enc }}
  join-secret: {{ randAlphaNum 40 | b64enc }}
{{- end }}
{{- end }}
