// Package deployment tests the files of the folder deploy. It renders the Helm chart with Helm's
// library, checks the result with the types of the Kubernetes API, and runs the pods as processes
// in Linux namespaces. It is a module of its own, because Helm has many dependencies.
package deployment
