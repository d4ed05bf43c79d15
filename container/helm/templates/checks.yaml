{{- /* The rules between values, which the schema cannot explain, and those between the values and what is installed. */}}
{{- $name := include "swift-etcd.name" . }}
{{- $values := .Values }}
{{- $restoreID := include "swift-etcd.restoreID" . }}

{{- /* A label of a pod has the name of its StatefulSet and a hash, in at most 63 characters. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,42}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %q must begin with a letter, and have at most 44 letters, digits and hyphens: set fullnameOverride" $name) }}
{{- end }}
{{- if ge (int $values.readReplicas) (int $values.maxLearners) }}
{{- fail (printf "readReplicas=%d must be below maxLearners=%d, which leaves a place for a member that joins" (int $values.readReplicas) (int $values.maxLearners)) }}
{{- end }}

{{- $owned := dict "name" "fullnameOverride" "max-learners" "maxLearners" "read-replica" "readReplicas" "force-new-cluster" "recovery.id" }}
{{- $owned = merge $owned (dict "leader-priorities" "leaderPriorities" "recover-without" "recoverWithout") }}
{{- range $flag := splitList " " "initial-cluster initial-cluster-state initial-cluster-token discovery-srv discovery-token" }}
{{- $_ := set $owned $flag "members" }}
{{- end }}
{{- range $flag := splitList " " "cert-file key-file trusted-ca-file client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth" }}
{{- $_ := set $owned $flag "tls" }}
{{- end }}
{{- range $flag := splitList " " "backup-to backup-command backup-every backup-keep backup-key-file" }}
{{- $_ := set $owned $flag "backup" }}
{{- end }}
{{- range $flag := splitList " " "config-file no-bootstrap-reason data-dir wal-dir listen-client-urls advertise-client-urls listen-peer-urls initial-advertise-peer-urls listen-metrics-urls" }}
{{- $_ := set $owned $flag "" }}
{{- end }}
{{- range $flag, $value := $owned }}
{{- $advice := empty $value | ternary "" (print ": use the value " $value) }}
{{- range $values.extraArgs }}
{{- if eq (splitList "=" . | first) (print "--" $flag) }}{{ fail (printf "extraArgs must not have --%s, which belongs to the chart%s" $flag $advice) }}{{ end }}
{{- end }}
{{- range $values.extraEnv }}
{{- if eq .name (print "ETCD_" ($flag | upper | replace "-" "_")) }}{{ fail (printf "extraEnv must not have %s, which belongs to the chart%s" .name $advice) }}{{ end }}
{{- end }}
{{- end }}
{{- range $value, $labels := dict "podLabels" $values.podLabels "commonLabels" $values.commonLabels "hooks.podLabels" $values.hooks.podLabels }}
{{- range $key := list "name" "instance" "component" }}
{{- if hasKey ($labels | default dict) (print "app.kubernetes.io/" $key) }}
{{- fail (printf "%s must not have app.kubernetes.io/%s, by which the chart selects its pods" $value $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $key := concat (list "app.kubernetes.io/managed-by" "helm.sh/chart") (keys $values.monitoring.labels) }}
{{- if hasKey ($values.commonLabels | default dict) $key }}
{{- fail (printf "commonLabels must not have %s, which the chart or monitoring.labels sets" $key) }}
{{- end }}
{{- end }}
{{- if and $values.serviceAccount.name $values.serviceAccount.annotations }}
{{- fail "serviceAccount.annotations have no effect with serviceAccount.name: annotate your own account" }}
{{- end }}

{{- with $values.tls.certManager }}
{{- if and (or .clientIssuer .peerIssuer) (ne $values.tls.source "cert-manager") }}
{{- fail "the issuers in tls.certManager require tls.source=cert-manager" }}
{{- end }}
{{- if and .clientIssuer (eq (print (.clientIssuer.kind | default "Issuer") "/" .clientIssuer.name) (print (.peerIssuer.kind | default "Issuer") "/" .peerIssuer.name)) }}
{{- fail "tls.certManager.peerIssuer must differ from clientIssuer: a client's certificate would open the peer port" }}
{{- end }}
{{- end }}
{{- if and (or $values.tls.extraNames $values.tls.extraAddresses $values.tls.users) (or (not $values.tls.enabled) (eq $values.tls.source "secrets")) }}
{{- fail "tls.extraNames, tls.extraAddresses and tls.users have no effect with tls.enabled=false or tls.source=secrets" }}
{{- end }}

{{- with $values.auth }}
{{- if and .rootPassword .existingSecret }}{{ fail "auth.rootPassword and auth.existingSecret exclude each other" }}{{ end }}
{{- if and (or .rootPassword .existingSecret) (not .enabled) }}{{ fail "auth.rootPassword and auth.existingSecret require auth.enabled=true" }}{{ end }}
{{- end }}

{{- with $values.backup }}
{{- if and .url .remote }}{{ fail "backup.url and backup.remote exclude each other: set backup.remote to \"\"" }}{{ end }}
{{- if and .url (not .enabled) }}{{ fail "backup.url requires backup.enabled=true. To restore without new backups, set restore.url" }}{{ end }}
{{- if and .enabled .secret (not (or .url $values.restore.url)) }}
{{- fail "backup.secret has no effect without backup.url. The Secret for backup.remote is backup.rclone.secret" }}
{{- end }}
{{- end }}
{{- if and $values.backup.remote (not $values.backup.enabled) }}
{{- fail "backup.remote requires backup.enabled=true. To restore without new backups, set restore.remote" }}
{{- end }}
{{- if and (not $values.networkPolicy.enabled) (or $values.networkPolicy.clients $values.networkPolicy.monitors) }}
{{- fail "networkPolicy.clients and networkPolicy.monitors have no effect with networkPolicy.enabled=false" }}
{{- end }}
{{- if and $values.backup.enabled $values.backup.rclone.secret (not (or $values.backup.remote $values.restore.remote)) }}
{{- fail "backup.rclone.secret has no effect without backup.remote. The Secret for backup.url is backup.secret" }}
{{- end }}
{{- range $values.extraEnv }}
{{- if and (hasKey . "value") (not (kindIs "string" .value)) }}
{{- fail (printf "the value of %s in extraEnv must be text: quote it, or use --set-string" .name) }}
{{- end }}
{{- end }}
{{- with $values.restore }}
{{- /* The cluster is already stopped when etcdutl reads the time. */}}
{{- if and .at (not (regexMatch "(?i)^ *([0-9].* ago|[0-9]{4}-[0-9]{2}-[0-9]{2}([T ][0-9:.]+)? *(Z|UTC|GMT|[+-][0-9:]+( [a-z]+)?)) *$" .at)) }}
{{- fail (printf "restore.at=%q must be a time with a zone, such as 2026-12-17T14:05:00Z" .at) }}
{{- end }}
{{- if .id }}
{{- if gt (len (compact (list .url .remote .claim))) 1 }}{{ fail "restore.url, restore.remote and restore.claim exclude each other" }}{{ end }}
{{- if not (or .url .remote .claim $values.backup.url $values.backup.remote) }}
{{- fail "restore.id requires backup.remote, backup.url, restore.url, restore.remote or restore.claim" }}
{{- end }}
{{- if and .snapshot (or .url (not (or .remote .claim $values.backup.remote))) }}
{{- fail "restore.snapshot requires restore.claim or restore.remote: a URL names only continuous backups" }}
{{- end }}
{{- if and .at .revision }}{{ fail "restore.at and restore.revision exclude each other" }}{{ end }}
{{- if and .snapshot (or .at .revision .history .folder) }}
{{- fail "restore.snapshot has only one state, so it excludes restore.at, restore.revision, restore.history and restore.folder" }}
{{- end }}
{{- else if or .url .remote .claim .folder .snapshot .at .revision .history .abandon .acceptCorrupt }}
{{- fail "the values below restore require restore.id, a name of your choice for this restore. Otherwise clear them, too" }}
{{- end }}
{{- end }}
{{- with $values.recovery }}
{{- /* With --reuse-values, null clears no value, but an empty text does. */}}
{{- $hasSurvivor := not (or (kindIs "invalid" .survivor) (kindIs "string" .survivor)) }}
{{- if and .id (not $hasSurvivor) }}{{ fail "recovery.id requires recovery.survivor, the ordinal of the pod whose data are kept" }}{{ end }}
{{- if and .id (ge (int .survivor) (int $values.members)) }}
{{- fail (printf "recovery.survivor=%d must be below members=%d: recover first, and then shrink with recovery.id=,recovery.survivor=" (int .survivor) (int $values.members)) }}
{{- end }}
{{- if and $hasSurvivor (not .id) }}{{ fail "recovery.survivor requires recovery.id, a name of your choice for this recovery. Otherwise clear it, too: --set recovery.survivor=" }}{{ end }}
{{- end }}

{{- /* `helm template` looks nothing up, and so skips the rest. */}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $before := dig "metadata" "annotations" "swift-etcd/fixed" "{}" $installed | fromJson }}
{{- range $key, $value := include "swift-etcd.fixed" . | fromJson }}
{{- if and (hasKey $before $key) (ne (get $before $key) $value) }}
{{- fail (printf "%s cannot change after the installation: it is %q, and you have set %q" $key (get $before $key) $value) }}
{{- end }}
{{- end }}
{{- if and .Release.IsUpgrade (not $installed) }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $labels := .spec.selector.matchLabels | default dict }}
{{- if and (dig "metadata" "annotations" "swift-etcd/fixed" "" .) (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/component") "member") }}
{{- fail (printf "fullnameOverride cannot change after the installation: the members are called %q, and %q would be an empty cluster" .metadata.name $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $peer := lookup "v1" "Secret" .Release.Namespace (print $name "-peer") }}
{{- if and $installed $peer (ne (empty (dig "metadata" "annotations" "swift-etcd/contents" "" $peer)) (ne $values.tls.source "chart")) }}
{{- fail "tls.source cannot change from or to \"chart\" while the members run, because they would not trust each other. Uninstall, which keeps the volumes, delete the Secrets of the certificates, and install again" }}
{{- end }}
{{- if and (not $installed) (not $restoreID) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- $record := include "swift-etcd.restores" . | fromJson }}
{{- $wasRestored := has "done" (values $record) }}
{{- if $record.unfinished }}
{{- fail (printf "a restore of these volumes was interrupted: set restore.id or recovery.id. The ConfigMap %s-restores names it" $name) }}
{{- end }}
{{- if and $claim (not $wasRestored) (ne (dig "metadata" "labels" "app.kubernetes.io/component" "" $claim) "member") }}
{{- fail (printf "the claim data-%s-0 comes from another chart: take its data over with recovery.id and recovery.survivor, or set fullnameOverride" $name) }}
{{- end }}
{{- $surplus := printf "data-%s-%d" $name (int $values.members) }}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $surplus }}
{{- fail (printf "the claim %s is left of a cluster with more than members=%d: install as many members as it had, and shrink afterwards" $surplus (int $values.members)) }}
{{- end }}
{{- end }}
