{{/*
"yes" if somebody has scaled the Deployment to 0 replicas, which an upgrade must not undo.

Zero replicas that come from `replicaCount` are no such stop; the field then has a manager that is
neither kubectl nor a client of the scale subresource. An upgrade that keeps a stop makes Helm such
a manager too, so it marks the Deployment with an annotation.
*/}}
{{- define "ipam-operator.stopped" -}}
{{- if .Release.IsUpgrade -}}
{{- $live := lookup "apps/v1" "Deployment" (include "ipam-operator.namespace" .) (include "ipam-operator.fullname" .) -}}
{{- if eq (dig "spec" "replicas" 1 $live | int) 0 -}}
{{- $fromValues := false -}}
{{- range $live.metadata.managedFields -}}
{{- if and (hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas") (not .subresource) (not (hasPrefix "kubectl" (default "" .manager))) -}}
{{- $fromValues = true -}}
{{- end -}}
{{- end -}}
{{- if or (not $fromValues) (dig "metadata" "annotations" "ipam-operator/stopped" "" $live) }}yes{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}
