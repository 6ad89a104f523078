// Package deployment tests the files of the folder deploy without a cluster. It renders the Helm chart with
// Helm's library, and checks the result with the types of the Kubernetes API. integration/kubernetes runs the chart.
// This is a module of its own, because Helm has many dependencies.
package deployment
