# What a report needs beside plain.yaml.
apiVersion: crd.projectcalico.org/v1
kind: ClusterInformation
metadata: {name: default, resourceVersion: "7", uid: u7}
spec: {calicoVersion: v3.33.0, clusterGUID: c1, clusterType: "k8s,kdd", datastoreReady: false}
