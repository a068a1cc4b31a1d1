{{/* Keeps installations and values of version 251a9ad working. */}}

{{/* "yes" if this is an upgrade of an installation whose last chart was that of 251a9ad. */}}
{{- define "ipam-operator.upgrades251a9ad" -}}
{{- if .Release.IsUpgrade -}}
{{- $name := include "ipam-operator.fullname" . -}}
{{- $role := dict -}}
{{- if .Values.rbac.create -}}
{{- $role = lookup "rbac.authorization.k8s.io/v1" "Role" (include "ipam-operator.leaseNamespace" .) $name -}}
{{- end -}}
{{- if $role -}}
{{- /* The version of the chart does not identify that release, but its verbs for the Lease do. */ -}}
{{- if contains (toJson (list "get" "list" "watch" "patch")) (toJson $role.rules) }}yes{{ end -}}
{{- else -}}
{{- $map := lookup "v1" "ConfigMap" (include "ipam-operator.namespace" .) $name -}}
{{- $file := dig "data" "config.yaml" "" $map | fromYaml -}}
{{- if and $file.kind (not $file.mode) }}yes{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/*
"yes" if the values do not mention the mode, and the installation has run in enforce mode since
251a9ad, whose default this was. An annotation of the ConfigMap passes this on to later upgrades.
*/}}
{{- define "ipam-operator.inheritsEnforce" -}}
{{- if and .Release.IsUpgrade .Values.config (not (hasKey (default dict .Values.config) "mode")) -}}
{{- with lookup "v1" "ConfigMap" (include "ipam-operator.namespace" .) (include "ipam-operator.fullname" .) -}}
{{- $mode := dig "data" "config.yaml" "mode: audit" . | fromYaml | dig "mode" "enforce" -}}
{{- $inherited := dig "metadata" "annotations" "ipam-operator/mode-inherited-from" "" . -}}
{{- if and (eq $mode "enforce") (or $inherited (include "ipam-operator.upgrades251a9ad" $)) }}yes{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* "yes" if `extraObjects` are created as they are written, as in 251a9ad. */}}
{{- define "ipam-operator.literalObjects" -}}
{{- if eq (dig "compatibility" "" (include "ipam-operator.given" . | fromJson)) "251a9ad" }}yes{{ end -}}
{{- end }}

{{/*
The label `job` of the metrics. In 251a9ad it followed `nameOverride`, so it still does if the alerts
select that name and not the default one.
*/}}
{{- define "ipam-operator.job" -}}
{{- $name := include "ipam-operator.name" . -}}
{{- $matcher := regexFind `\bjob\s*=~?\s*"[^"]*"` (default "" .Values.prometheusRule.selector) -}}
{{- $jobs := printf "^(%s)$" (regexFind `"[^"]*"` $matcher | trimAll `"`) -}}
{{- ternary $name "ipam-operator" (and (regexMatch $jobs $name) (not (regexMatch $jobs "ipam-operator"))) -}}
{{- end }}
