package cluster

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// AlterSCRAMCredentials deletes and sets SCRAM credentials, and returns the first error. Brokers accept
// only one change for each user in a call.
func (cl *Client) AlterSCRAMCredentials(ctx context.Context, remove []kadm.DeleteSCRAM, set []kadm.UpsertSCRAM) error {
	results, err := cl.AlterUserSCRAMs(ctx, remove, set)
	for _, r := range results.Sorted() {
		if known, ok := errors.AsType[*kerr.Error](r.Err); ok {
			return &BrokerError{Err: known, Message: r.ErrMessage}
		}
	}
	return err
}
