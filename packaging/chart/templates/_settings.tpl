{{/* Only a new installation keeps deleted topics. Without a lookup, each counts as new. */}}
{{- define "oncelog.keepsDeleted" -}}
{{- $now := lookup "v1" "ConfigMap" .Release.Namespace (print (include "oncelog.name" .) "-release") }}
{{- if or .Release.IsInstall (dig "data" "keeps-deleted-topics" "" $now) }}true{{ end }}
{{- end }}

{{/*
toJson prints large numbers without an exponent, and escapes as a properties file does. Helm rounds
the highest long to a number beyond it.
*/}}
{{- define "oncelog.text" -}}
{{ toJson . | trimPrefix "\"" | trimSuffix "\"" | replace "\\u0026" "&" | replace "9223372036854776000" "9223372036854775807" }}
{{- end }}

{{/* These are the settings on which the chart relies. */}}
{{- define "oncelog.ownSettings" -}}
{{- if (.Values.external).type }}
listeners: CLIENT://0.0.0.0:9092,EXTERNAL://0.0.0.0:9094,CONTROLLER://0.0.0.0:9093
advertised.listeners: CLIENT://:9092,EXTERNAL://:9094
listener.security.protocol.map: CLIENT:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
{{- else }}
listeners: CLIENT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
advertised.listeners: CLIENT://:9092
listener.security.protocol.map: CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT
{{- end }}
inter.broker.listener.name: CLIENT
controller.listener.names: CONTROLLER
http.listener: 0.0.0.0:9644
log.dirs: /var/lib/oncelog/data
{{- end }}

{{- define "oncelog.checkSettings" -}}
{{- $own := include "oncelog.ownSettings" . | fromYaml }}
{{- $types := .Files.Get "setting-types.yaml" | fromYaml }}
{{- $patterns := dict "a whole number" "^[+-]?[0-9]+$" "a number" "^[+-]?([0-9.]|Infinity)" "true or false" "^(?i:true|false)$" }}
{{- range $written, $value := .Values.settings }}
  {{- /* The broker also reads a key with other separators, or with the prefix of a variable. */}}
  {{- $key := regexReplaceAll `^kafka\.(cfg\.)?` (regexReplaceAll "[_-]" $written ".") "" }}
  {{- if or (hasKey $own $key) (has $key (list "node.id" "broker.id" "metadata.log.dir")) }}
    {{- fail (printf "settings: the chart sets %s itself; remove it%s" $written (ternary ". For clients outside Kubernetes, set external.type" "" (contains "listener" $key))) }}
  {{- end }}
  {{- $text := include "oncelog.text" $value | trim }}
  {{- range $type, $keys := $types }}
    {{- if and (has $key $keys) $text (not (contains "${" $text)) (not (regexMatch (get $patterns $type) $text)) }}
      {{- fail (printf "settings: %s must be %s, not %q" $written $type $text) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The pod's security policy puts TLS and logins on all listeners. */}}
{{- define "oncelog.properties" -}}
{{- include "oncelog.checkSettings" . }}
{{- $all := dict "balancer.enable" true "balancer.min.replication.factor" 3 }}
{{- if include "oncelog.keepsDeleted" . }}
  {{- $_ := set $all "deleted.topic.retention.ms" 86400000 }}
{{- end }}
{{- with .Values.bucket }}
  {{- if .url }}
    {{- $_ := set $all "remote.log.storage.url" .url }}
    {{- $_ := set $all "remote.log.storage.system.enable" true }}
    {{- $_ := set $all "backup.interval.ms" (mul (ternary .backupSeconds 300 (hasKey . "backupSeconds")) 1000) }}
  {{- end }}
  {{- if .keySecret }}
    {{- $_ := set $all "remote.log.storage.key.file" "/etc/oncelog/bucket.key" }}
  {{- end }}
{{- end }}
{{- range $key, $value := .Values.settings }}
  {{- $_ := set $all $key $value }}
{{- end }}
{{- range $key, $value := merge $all (include "oncelog.ownSettings" . | fromYaml) }}
{{ $key }}={{ include "oncelog.text" $value }}
{{- end }}
{{ end }}
