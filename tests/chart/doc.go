// Package chart installs the Helm chart on a real API server, and runs its pods as processes.
//
//	go test -tags chart ./tests/chart
//
// It needs Linux, and helm, etcd, kube-apiserver and kube-controller-manager in PATH. The
// controllers for StatefulSets, jobs and disruption budgets are Kubernetes' own. The test plays the
// scheduler, the kubelet and DNS: each pod gets a loopback address and directories for its volumes,
// and its command, variables and files are rewritten to them. Of the image, only its defaults take
// part.
//
// Under transactions, the test scales to 1, 3, 5 and 3 replicas, updates, rolls back, evicts a pod
// and loses a volume. It also empties pod 0 after a scale-up, a scale-down and a new installation.
package chart
