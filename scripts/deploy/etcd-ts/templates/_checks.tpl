{{/* Rejects combinations of values that values.schema.json cannot describe with a useful message. */}}
{{- define "etcd-ts.checks" -}}
{{- $values := .Values -}}

{{- /* All subcharts share .Release, so each copy of this chart can register its name there. */ -}}
{{- $name := include "etcd-ts.name" . -}}
{{- $key := printf "etcd-ts/%s" $name -}}
{{- $owner := get .Release $key | default .Chart.Name -}}
{{- if ne $owner .Chart.Name -}}
{{- fail (printf "the subcharts %s and %s both name their cluster %s: set fullnameOverride for the one that is not installed yet" .Chart.Name $owner $name) -}}
{{- end -}}
{{- $_ := set .Release $key .Chart.Name -}}

{{- range $side := list "client" "peer" -}}
{{- $tls := get $values.tls $side -}}
{{- if and $tls.enabled (not $tls.secretName) (not $values.tls.certManager.issuerRef) -}}
{{- fail (printf "tls.%s.enabled needs tls.%s.secretName or tls.certManager.issuerRef" $side $side) -}}
{{- end -}}
{{- if and $tls.secretName (not $tls.enabled) -}}
{{- fail (printf "tls.%s.secretName has no effect without tls.%s.enabled" $side $side) -}}
{{- end -}}
{{- end -}}

{{- if and $values.tls.certManager.issuerRef (not $values.tls.client.enabled) (not $values.tls.peer.enabled) -}}
{{- fail "tls.certManager.issuerRef has no effect without tls.client.enabled or tls.peer.enabled" -}}
{{- end -}}

{{- if ne $values.auth.enabled (not (empty $values.auth.secretName)) -}}
{{- fail "auth.enabled and auth.secretName, the Secret with root's password, must be set together" -}}
{{- end -}}

{{- if and (hasPrefix "/" $values.backup.to) (not $values.backup.claimName) -}}
{{- fail "backup.to is a directory, so backup.claimName must name the volume that holds it" -}}
{{- end -}}

{{- if and $values.monitoring.alerts.enabled (not $values.monitoring.serviceMonitor.enabled) -}}
{{- fail "monitoring.alerts.enabled needs monitoring.serviceMonitor.enabled, whose job the alerts select" -}}
{{- end -}}

{{- if regexMatch "@|:[^/]*$" (default "" $values.image.repository) -}}
{{- fail "image.repository must not contain a tag or a digest: set image.tag or image.digest" -}}
{{- end -}}

{{- with dig "limits" "memory" "" (default dict $values.resources) | toString -}}
{{- $unit := regexFind "[a-zA-Z]*$" . -}}
{{- $factor := get (dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776) $unit -}}
{{- if lt (mulf (trimSuffix $unit .) $factor) (mulf (ternary 256 384 (empty $values.backup.to)) 1048576) -}}
{{- fail (printf "resources.limits.memory is %s, but must be a quantity of at least 256Mi, or 384Mi with backups" .) -}}
{{- end -}}
{{- end -}}

{{- /* A configuration file would replace all flags, and a WAL directory would separate the WAL from the volume. */ -}}
{{- $managed := "name|data-dir|wal-dir|config-file|force-new-cluster|force-new-cluster-keep-wal|initial-cluster|initial-cluster-state|initial-advertise-peer-urls|rejoin-after-loss|wait-for-peers|check-membership|expected-history" -}}
{{- range $values.extraArgs -}}
{{- if regexMatch (printf "^--?(%s)(=|$)" $managed) . -}}
{{- fail (printf "extraArgs must not contain %s, because the chart manages the membership and the storage" .) -}}
{{- end -}}
{{- end -}}
{{- range $values.extraEnv -}}
{{- if regexMatch (printf "^ETCD_(%s)$" ($managed | upper | replace "-" "_")) (toString .name) -}}
{{- fail (printf "extraEnv must not contain %s, because the chart manages the membership and the storage" .name) -}}
{{- end -}}
{{- end -}}

{{- with $values.recovery -}}
{{- if ge (int .member) (int $values.members) }}{{ fail "recovery.member must be less than members" }}{{ end -}}
{{- if and .restoreFrom (not .enabled) }}{{ fail "recovery.restoreFrom has no effect without recovery.enabled" }}{{ end -}}
{{- if and .restoreFlags (not .restoreFrom) }}{{ fail "recovery.restoreFlags has no effect without recovery.restoreFrom" }}{{ end -}}
{{- if and .restoreFrom (not (hasPrefix "s3://" .restoreFrom)) -}}
{{- $source := printf "%s/" (clean .restoreFrom) -}}
{{- $isMounted := or (hasPrefix "/var/lib/etcd/" $source) (and $values.backup.claimName (hasPrefix "/backup/" $source)) -}}
{{- range $values.extraVolumeMounts -}}
{{- $isMounted = or $isMounted (hasPrefix (printf "%s/" (clean (toString .mountPath))) $source) -}}
{{- end -}}
{{- if not $isMounted }}{{ fail "recovery.restoreFrom is on no volume: set backup.claimName or extraVolumeMounts" }}{{ end -}}
{{- end -}}
{{- end -}}

{{- /* At the end of a recovery, members on their old volumes would refuse to start. */ -}}
{{- $recovery := include "etcd-ts.installedRecovery" . | fromYaml -}}
{{- if and $recovery (not $values.recovery.enabled) -}}
{{- $stale := list -}}
{{- range $i := until 5 -}}
{{- $claim := printf "data-%s-%d" $name $i -}}
{{- if and (ne $i (atoi $recovery.member)) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim) -}}
{{- $stale = append $stale $claim -}}
{{- end -}}
{{- end -}}
{{- if $stale -}}
{{- fail (printf "before you end the recovery, delete the claims %s. Their members cannot join with the data of the old cluster (docs/helm.md#recover-from-a-disaster)" (join " " $stale)) -}}
{{- end -}}
{{- end -}}

{{- /* `helm template` cannot look anything up. The API server then rejects the change (see statefulset.yaml). */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $installed := include "etcd-ts.installedMembership" $ -}}
{{- $wanted := include "etcd-ts.membership" $ -}}
{{- if ne $installed $wanted -}}
{{- fail (regexReplaceAll "[0-9] members" (printf "the cluster has %s, and an upgrade cannot change that to %s. To begin or end a recovery, delete the StatefulSet first (docs/helm.md#recover-from-a-disaster). To change the peer URLs, restore a backup into a new release" $installed $wanted) "members") -}}
{{- end -}}

{{- /* Surplus pods stop after their grace period, even if they could not leave the cluster. */ -}}
{{- $size := int $values.members -}}
{{- if lt $size (int .spec.replicas) -}}
{{- $staying := 0 -}}
{{- $leaving := 0 -}}
{{- range $i := until (int .spec.replicas) -}}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $i) -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- if lt $i $size -}}
{{- $staying = add1 $staying -}}
{{- else if contains "--leave=" (toJson $pod.spec.containers) -}}
{{- $leaving = add1 $leaving -}}
{{- else -}}
{{- fail "complete the upgrade to this chart before you reduce members" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and $leaving (le (mul 2 $staying) $size) -}}
{{- fail (printf "cannot reduce members to %d, because only %d of the pods that would stay are ready" $size $staying) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
