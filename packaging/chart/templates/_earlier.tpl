{{/*
Refuses an upgrade that the pods of the chart 0.1.0 would not survive: they stop when they are told
to, and that chart's hook is gone. Returns as JSON what is known of their retention. Their volumes
have no record of it, and a single pod has nobody to ask.
*/}}
{{- define "oncelog.earlier" }}
{{- $name := include "oncelog.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $files := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- $template := dig "spec" "template" dict $set }}

{{- /* Pods outlive a StatefulSet or a release that was deleted with --cascade=orphan. */}}
{{- $count := dig "spec" "replicas" 0 $set | int }}
{{- if not $set }}
  {{- $claims := 0 }}
  {{- $runs := false }}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
    {{- $number := trimPrefix (print "data-" $name "-") .metadata.name }}
    {{- if and (ne $number .metadata.name) (regexMatch "^[0-9]+$" $number) }}
      {{- $claims = max $claims (add1 (atoi $number)) }}
      {{- $pod := lookup "v1" "Pod" $.Release.Namespace (print $name "-" $number) }}
      {{- if and $pod (not (dig "metadata" "annotations" "oncelog/settings" "" $pod)) (not $pod.metadata.deletionTimestamp) }}
        {{- $runs = true }}
        {{- $count = max $count (add1 (atoi $number)) | int }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if $runs }}
    {{- $count = max $count (get $files "replicas" | default $claims | int) | int }}
  {{- end }}
{{- end }}

{{- $uids := list }}
{{- $checksums := compact (list (dig "metadata" "annotations" "checksum/settings" "" $template)) }}
{{- $unready := false }}
{{- $variables := false }}
{{- range until $count }}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace (print $name "-" .) }}
  {{- if not (dig "metadata" "annotations" "oncelog/settings" "" ($pod | default $template)) }}
    {{- $uids = append $uids (dig "metadata" "uid" "" $pod) }}
    {{- $checksums = append $checksums (dig "metadata" "annotations" "checksum/settings" "" $pod) }}
    {{- /* The containers on a machine that has died still count as ready, but not their pod. */}}
    {{- $ready := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
    {{- end }}
    {{- $unready = or $unready (not $ready) (not (empty (dig "metadata" "deletionTimestamp" "" $pod))) }}
    {{- range dig "spec" "containers" list $pod }}
      {{- if eq .name "oncelog" }}
        {{- $variables = or $variables (not (empty .envFrom)) (regexMatch `"name":"KAFKA_(CFG_)?(LOG|OFFSETS|BACKUP)_` (toJson .env)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $uids (lt (int .Values.replicas) $count) }}
  {{- fail (printf "the pods of the earlier chart would stop with their replicas: keep replicas=%d in this upgrade%s" $count (ternary "" ", or delete the claims of pods that have left the cluster" (not (empty (or $set $files))))) }}
{{- else if $unready }}
  {{- fail "the pods of the earlier chart would not wait for one that is down: make all ready first, or stop all, upgrade with the same retention, and then set acceptDeletionUntil" }}
{{- end }}

{{- $known := dict }}
{{- range list "limits" "pods" }}
  {{- $_ := set $known . (dig "metadata" "annotations" (print "oncelog/earlier-" .) "" $set) }}
{{- end }}
{{- with get $files "server.properties" }}
  {{- $limit := `(?m)^(log\.(retention\.(ms|minutes|hours|bytes)|cleanup\.policy|cleaner\.(enable|threads|delete\.retention\.ms|min\.compaction\.lag\.ms)|disk\.budget[a-z.]*)|offsets\.retention\.(minutes|start\.ms)|backup\.retention\.ms|unclean\.leader\.election\.enable)=.*$` }}
  {{- $before := regexFindAll $limit . -1 | sortAlpha }}
  {{- $after := regexFindAll $limit (include "oncelog.properties" $) -1 | sortAlpha }}
  {{- $consent := ge ($.Values.acceptDeletionUntil | default "" | toString) (dateInZone "2006-01-02" now "UTC") }}
  {{- $known = dict }}
  {{- /* A pod reads the ConfigMap at each start, so it may run with either side of a failed upgrade. */}}
  {{- if or $variables (without $checksums (trimSuffix "\n" . | sha256sum)) }}
    {{- if not $consent }}
      {{- fail (printf "the earlier chart's pods differ from its ConfigMap, as after a failed upgrade or with added variables, so the retention in use is unknown. This release has %s, unless its own variables change that: if your records may be deleted by that, set acceptDeletionUntil" (include "oncelog.retention" $after)) }}
    {{- end }}
  {{- else if and (not (deepEqual $before $after)) (not $consent) }}
    {{- fail (printf "the earlier chart has %s, and this release %s: put the one that keeps more into the values, and if they still differ, set acceptDeletionUntil" (include "oncelog.retention" $before) (include "oncelog.retention" $after)) }}
  {{- else }}
    {{- $limits := dict }}
    {{- range $before }}
      {{- $line := splitn "=" 2 . }}
      {{- $_ := set $limits $line._0 $line._1 }}
    {{- end }}
    {{- $known = dict "limits" (toJson $limits) "pods" (join " " $uids) }}
  {{- end }}
{{- end }}
{{- toJson $known }}
{{- end }}

{{/* Names a list of settings that limit the retention. */}}
{{- define "oncelog.retention" }}
{{- if regexMatch `(^| )log\.retention\.(ms|minutes|hours)=` (join " " .) }}the retention {{ join " " . }}
{{- else }}the default retention of 7 days{{ with . }} and {{ join " " . }}{{ end }}
{{- end }}
{{- end }}
