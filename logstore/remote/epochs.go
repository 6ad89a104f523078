package remote

import (
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// EpochsForManifest converts the leader epochs of a log.
func EpochsForManifest(from []logstore.EpochEntry) (to []manifest.Epoch) {
	for _, e := range from {
		to = append(to, manifest.Epoch(e))
	}
	return to
}

// EpochsForLog converts the leader epochs of a manifest.
func EpochsForLog(from []manifest.Epoch) (to []logstore.EpochEntry) {
	for _, e := range from {
		to = append(to, logstore.EpochEntry(e))
	}
	return to
}
