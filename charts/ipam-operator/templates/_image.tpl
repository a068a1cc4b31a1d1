{{/*
"yes" if the image probably has the program of another version than the chart. Helm keeps a tag or
digest that was once set, so an upgrade can change everything but the program.
*/}}
{{- define "ipam-operator.imageIsOfOtherVersion" -}}
{{- $image := .Values.image -}}
{{- $number := `^\d+\.\d+\.\d+` -}}
{{- $ofTag := default "" $image.tag | toString | trimPrefix "v" | regexFind $number -}}
{{- if and $ofTag (not $image.digest) (ne $ofTag (regexFind $number .Chart.AppVersion)) -}}
yes
{{- else if and .Release.IsUpgrade (or $image.digest (ne $image.pullPolicy "Always")) -}}
{{- $live := lookup "apps/v1" "Deployment" (include "ipam-operator.namespace" .) (include "ipam-operator.fullname" .) -}}
{{- $versionBefore := dig "metadata" "labels" "app.kubernetes.io/version" "" $live -}}
{{- $versionNow := get (include "ipam-operator.labels" . | fromYaml) "app.kubernetes.io/version" -}}
{{- range dig "spec" "template" "spec" "containers" list $live -}}
{{- if and (eq .name "ipam-operator") (eq .image (include "ipam-operator.image" $)) (ne $versionBefore $versionNow) }}yes{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}
