apiVersion: v2
name: ipam-operator
description: Detects and releases leaked IP addresses in Kubernetes clusters that use Calico IPAM.
type: application
# release/version sets both versions. release/build adds the URLs of the repository.
version: 0.1.13
appVersion: 0.1.13
kubeVersion: ">=1.27.0-0"
keywords: [ipam, calico, networking]
annotations:
  artifacthub.io/category: networking
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
