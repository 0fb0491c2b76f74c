{{/* This is the JSON from which pod 0 runs "oncelog apply", or nothing. */}}
{{- define "oncelog.declaration" -}}
{{- $declared := .Values.declare | default dict | deepCopy }}
{{- /* Helm reads 007 as 7, and no as false. A denial would then miss its topic or its user. */}}
{{- range $section := list "topics" "users" "rights" }}
  {{- range $key, $_ := get $declared $section | default dict }}
    {{- if regexMatch "^(true|false|-?(0|[1-9][0-9]*)(\\.[0-9]*[1-9])?(e[+-][0-9]+)?)$" $key }}
      {{- fail (printf "declare.%s: Helm may have made %s of another name: quote that name, or if it is %s, use oncelog apply for it" $section $key $key) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $user, $rules := $declared.rights }}
  {{- range $rule := $rules }}
    {{- range $name := concat (list $rule.resources $rule.group $rule.transactionalId ($rule.acl).name) }}
      {{- range ternary $name (list $name) (kindIs "slice" $name) }}
        {{- if not (or (kindIs "string" .) (kindIs "invalid" .)) }}
          {{- fail (printf "declare.rights.%s: quote the name that Helm has read as %v" $user .) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $section, $entries := $declared }}
  {{- if and $.Values.prune (not $entries) }}
    {{- fail (printf "declare.%s is empty, and prune removes no last entry: remove the section, and its entries with oncelog" $section) }}
  {{- end }}
{{- end }}
{{- if and (.Values.restore).enabled $declared .Values.acceptDeletionUntil }}
  {{- fail "acceptDeletionUntil could let retention delete restored records: turn restore.enabled off once the cluster runs" }}
{{- end }}
{{- $passwords := dict }}
{{- range $user, $entry := $declared.users }}
  {{- if kindIs "invalid" $entry }}
    {{- fail (printf "declare.users.%s is null, which would keep the user: remove the entry from the values, or write {} to keep it" $user) }}
  {{- end }}
  {{- if omit ($entry | default dict) "passwordSecret" }}
    {{- fail (printf "declare.users.%s takes only passwordSecret: {name: NAME, key: KEY}" $user) }}
  {{- end }}
  {{- with ($entry).passwordSecret }}
    {{- $variable := print "PASSWORD_" (sha256sum $user | trunc 16 | upper) }}
    {{- $_ := set $passwords $variable (dict "name" (required "a passwordSecret needs a name" .name) "key" (.key | default "password")) }}
    {{- $_ := set (unset $entry "passwordSecret") "passwordEnv" $variable }}
  {{- end }}
{{- end }}
{{- $runs := list }}
{{- /* The login for metrics has its own run, because prune acts on each section that a file has. */}}
{{- if (.Values.serviceMonitor).enabled }}
  {{- $_ := set $passwords "PASSWORD_METRICS" (dict "name" (include "oncelog.secret" .) "key" "metrics-password") }}
  {{- $metrics := fromYaml `{users: {prometheus: {passwordEnv: PASSWORD_METRICS}}, rights: {prometheus: [{allow: describe, resources: ["cluster:"]}]}}` }}
  {{- $runs = append $runs (dict "id" "metrics" "file" $metrics) }}
  {{- range $section, $entries := $metrics }}
    {{- with get $declared $section }}
      {{- $_ := merge . $entries }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $declared }}
  {{- $prune := eq (toString .Values.prune) "true" }}
  {{- /* No other value may undo what an operator has changed by hand. */}}
  {{- $id := list .Values.declare $prune | toJson | sha256sum }}
  {{- $runs = append $runs (dict "id" $id "file" $declared "prune" $prune) }}
{{- end }}
{{- $text := dict "runs" $runs "passwords" $passwords | toJson }}
{{- /* "kubectl apply" repeats the text, escaped, in an annotation of at most 256 KiB. */}}
{{- if gt (len $text) 180000 }}
  {{- fail (printf "declare has %d bytes, and a ConfigMap takes 180000: run oncelog apply for a part of it" (len $text)) }}
{{- end }}
{{- if $runs }}{{ $text }}{{ end }}
{{- end }}
