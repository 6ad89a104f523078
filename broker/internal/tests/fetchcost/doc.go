// Package fetchcost measures the CPU time that a node needs to serve fetches from a real disk, over TCP and TLS. It has only benchmarks.
package fetchcost
