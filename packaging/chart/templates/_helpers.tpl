{{/* A StatefulSet's name must leave room for the hash in its pods' labels. */}}
{{- define "oncelog.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-oncelog") (contains "oncelog" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "oncelog.domain" -}}
{{ include "oncelog.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "oncelog.secret" -}}
{{ .Values.existingSecret | default (include "oncelog.name" .) }}
{{- end }}

{{/* With --reuse-values, a release from before this value does not get its default. */}}
{{- define "oncelog.checkClaims" -}}
{{ if ne (toString .Values.checkClaims) "false" }}true{{ end }}
{{- end }}

{{- define "oncelog.labels" -}}
app.kubernetes.io/name: oncelog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* toJson prints large numbers without an exponent, and escapes as a properties file does. */}}
{{- /* Only a new installation keeps deleted topics. Its ConfigMap remembers that. */}}
{{- define "oncelog.keepsDeleted" -}}
{{- $now := lookup "v1" "ConfigMap" .Release.Namespace (include "oncelog.name" .) }}
{{- if or .Release.IsInstall (dig "data" "keeps-deleted-topics" "" $now) }}true{{ end }}
{{- end }}

{{- define "oncelog.properties" -}}
balancer.enable=true
balancer.min.replication.factor=3
{{- $chosen := hasKey (default dict .Values.settings) "deleted.topic.retention.ms" }}
{{- if and (include "oncelog.keepsDeleted" .) (not $chosen) }}
deleted.topic.retention.ms=86400000
{{- end }}
{{- range $key, $value := .Values.settings }}
{{ $key }}={{ toJson $value | trimPrefix "\"" | trimSuffix "\"" }}
{{- end }}
listeners=CLIENT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
advertised.listeners=CLIENT://:9092
# The pod's security policy puts TLS and logins on both.
listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=CLIENT
controller.listener.names=CONTROLLER
http.listener=0.0.0.0:9644
log.dirs=/var/lib/oncelog/data
{{- end }}

{{- define "oncelog.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "oncelog.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
