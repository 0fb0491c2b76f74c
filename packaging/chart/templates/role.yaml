{{- $name := include "oncelog.name" . -}}
{{- /* These objects outlast the release, because a pod needs its rights until it has stopped. */}}
{{- if ne (toString (.Values.serviceAccount).create) "false" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "oncelog.account" . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations: {{ merge (dict "helm.sh/resource-policy" "keep") ((.Values.serviceAccount).annotations | default dict) | toJson }}
{{- end }}
{{- if ne (toString (.Values.rbac).create) "false" }}
{{- $pods := list }}
{{- $services := list }}
{{- range until 100 }}
  {{- $pods = append $pods (print $name "-" .) }}
  {{- $services = append $services (include "oncelog.externalService" $ | replace "{}" (toString .)) }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
rules:
  # An empty pod 0 reads which other volumes may hold a cluster. A list cannot be limited by name.
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
  # A pod reads why it is told to stop. "kubectl scale" may give it any number.
  - {apiGroups: [apps], resources: [statefulsets, statefulsets/scale], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [{{ quote .Release.Namespace }}], verbs: [get]}
  # A rollback to the earlier chart has its settings there.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ quote $name }}], verbs: [get]}
  {{- if (.Values.external).type }}
  - {apiGroups: [""], resources: [services], resourceNames: {{ toJson $services }}, verbs: [get]}
  {{- end }}
  {{- with include "oncelog.declaration" . }}
  # Pod 0 applies the declaration.
  - {apiGroups: [""], resources: [configmaps], resourceNames: ["{{ $name }}-release"], verbs: [get]}
  {{- $secrets := list }}
  {{- range (fromJson .).passwords }}
    {{- $secrets = append $secrets .name }}
  {{- end }}
  {{- with $secrets }}
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ uniq . | toJson }}, verbs: [get]}
  {{- end }}
  {{- end }}
  - {apiGroups: [""], resources: [secrets], resourceNames: ["{{ $name }}-applied"], verbs: [get, patch]}
  {{- if not .Values.existingSecret }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ quote $name }}], verbs: [get, patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "oncelog.account" . }}, namespace: {{ quote .Release.Namespace }}}
  {{- $earlier := (.Values.serviceAccount).earlier | default list }}
  {{- range $earlier }}
  - {kind: ServiceAccount, name: {{ quote . }}, namespace: {{ quote $.Release.Namespace }}}
  {{- end }}
  {{- $now := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $running := dig "spec" "template" "spec" "serviceAccountName" "" $now }}
  {{- if and $running (not (has $running (append $earlier (include "oncelog.account" .)))) }}
    {{- fail (printf "the running pods need their role until they have stopped: set serviceAccount.earlier={%s}, and empty that list after the update" $running) }}
  {{- end }}
{{- end }}
