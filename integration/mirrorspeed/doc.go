// Package mirrorspeed measures the table of speed in docs/evidence/mirrors.md, with the binary as processes. It has only
// benchmarks, for Linux. Each runs once, so give -benchtime 1x.
package mirrorspeed
