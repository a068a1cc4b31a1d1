# What KWOK simulates in tests/src/cluster: nodes become ready, pods run as soon as the network plugin has reported their addresses, and the
# containers of Jobs exit. tests/src/cluster/agents.rs then ends their sandboxes, and reports the phase.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: node-ready}
spec:
  resourceRef: {apiGroup: v1, kind: Node}
  selector:
    matchExpressions:
    - {key: '.status.conditions.[] | select( .type == "Ready" ) | .status', operator: NotIn, values: ["True"]}
    - {key: '.metadata.annotations["ipam-tests/stopped"]', operator: DoesNotExist}
  next:
    statusTemplate: |
      {{ $now := Now }}
      allocatable: {cpu: "32", memory: 64Gi, pods: "110"}
      capacity: {cpu: "32", memory: 64Gi, pods: "110"}
      conditions:
      - {lastHeartbeatTime: {{ $now | Quote }}, lastTransitionTime: {{ $now | Quote }}, message: ready, reason: KubeletReady, status: "True", type: Ready}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-running}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: '.metadata.deletionTimestamp', operator: DoesNotExist}
    - {key: '.status.phase', operator: In, values: [Pending]}
    - {key: '.metadata.annotations["cni.projectcalico.org/podIP"]', operator: Exists}
    - {key: '.metadata.annotations["cni.projectcalico.org/podIP"]', operator: NotIn, values: [""]}
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $ips := splitList "," (index .metadata.annotations "cni.projectcalico.org/podIPs") }}
      conditions:
      - {lastTransitionTime: {{ $now | Quote }}, status: "True", type: PodReadyToStartContainers}
      - {lastTransitionTime: {{ $now | Quote }}, status: "True", type: Ready}
      containerStatuses:
      {{ range .spec.containers }}
      - {image: {{ .image | Quote }}, name: {{ .name | Quote }}, ready: true, restartCount: 0, state: {running: {startedAt: {{ $now | Quote }}}}}
      {{ end }}
      phase: Running
      podIP: {{ first (splitList "/" (first $ips)) | Quote }}
      podIPs:
      {{ range $ips }}
      - {ip: {{ first (splitList "/" .) | Quote }}}
      {{ end }}
      startTime: {{ $now | Quote }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: job-exited}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: '.metadata.deletionTimestamp', operator: DoesNotExist}
    - {key: '.metadata.ownerReferences.[].kind', operator: In, values: [Job]}
    - {key: '.status.phase', operator: In, values: [Running]}
    - {key: '.status.containerStatuses.[].state.running', operator: Exists}
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $start := .status.startTime }}
      conditions:
      - {lastTransitionTime: {{ $now | Quote }}, status: "True", type: PodReadyToStartContainers}
      - {lastTransitionTime: {{ $now | Quote }}, reason: PodCompleted, status: "False", type: Ready}
      containerStatuses:
      {{ range .spec.containers }}
      - {image: {{ .image | Quote }}, name: {{ .name | Quote }}, ready: false, restartCount: 0, state: {terminated: {exitCode: 0, finishedAt: {{ $now | Quote }}, reason: Completed, startedAt: {{ $start | Quote }}}}}
      {{ end }}
