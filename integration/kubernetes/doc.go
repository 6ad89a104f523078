// Package kubernetes plays docs/guide/kubernetes.md on a real Kubernetes, while a producer writes. The folder
// bed starts that cluster, and the tests run inside it:
//
//	make check WHAT=kubernetes
//
// Otherwise only the tests that need no cluster run. integration/deployment tests what the chart renders.
package kubernetes
