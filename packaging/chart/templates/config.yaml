{{- $name := include "oncelog.name" . -}}
# Each pod has its settings in an annotation, so that a change reaches no running pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-release
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  keeps-deleted-topics: {{ include "oncelog.keepsDeleted" . | quote }}
  declaration: {{ include "oncelog.declaration" . | quote }}
---
# Pod 0 keeps a copy here of what it has applied, with the hashes of the passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-applied
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Delete=false,Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
{{- if not .Values.existingSecret }}
---
# The pods fill this secret, so it is the same each time that it is rendered.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Delete=false,Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
{{- /* helm would remove the values that an earlier chart has made. */}}
{{- $now := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if and $now.data (not (dig "metadata" "annotations" "oncelog/filled" "" $now)) }}
data: {{- omit $now.data "metrics-password" | toYaml | nindent 2 }}
{{- end }}
{{- end }}
