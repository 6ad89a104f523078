// Package lograces plants the races that package logstore once had, and expects its TestInterleavings to find each. It also
// plants faults in the write-ahead log. It contains only tests. It is here because only the broker's folders may import package planted.
package lograces
