package remote

import (
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// EpochsForLedger converts the leader epochs of a log.
func EpochsForLedger(from []logstore.EpochEntry) (to []ledger.Epoch) {
	for _, e := range from {
		to = append(to, ledger.Epoch(e))
	}
	return to
}

// EpochsForLog converts the leader epochs of a ledger.
func EpochsForLog(from []ledger.Epoch) (to []logstore.EpochEntry) {
	for _, e := range from {
		to = append(to, logstore.EpochEntry(e))
	}
	return to
}
