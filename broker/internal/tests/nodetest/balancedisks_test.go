package nodetest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestBalanceFillsAnEmptyDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithTwoTopics(t, vfs.NewMemFS())
		mustSucceed(t, w.askForMove("b", "/one"))
		time.Sleep(time.Minute)
		cl, err := client.NewClient(30*time.Second, kgo.SeedBrokers(memAddr), kgo.Dialer(w.net.Dial))
		mustSucceed(t, err)
		defer cl.Close()
		balance := func(patience time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			s, err := operator.Observe(ctx, cl)
			mustSucceed(t, err)
			_, err = (&operator.Operator{Client: cl, OnEvent: func(string) {}}).Apply(ctx, s, operator.Balance())
			return err
		}
		uneven := map[string]string{"/one": "a-0 b-0", "/two": ""}

		w.setBrokerConfig("cordoned.log.dirs", "/two")
		time.Sleep(time.Second)
		mustSucceed(t, balance(time.Minute))
		w.expectDirs(uneven)
		w.setBrokerConfig("cordoned.log.dirs", "")

		w.setBrokerConfig("replica.alter.log.dirs.io.max.bytes.per.second", "0")
		time.Sleep(time.Second)
		if balance(5*time.Second) == nil {
			t.Fatal("an interrupted run has no error")
		}
		w.expectDirs(uneven) // The move is cancelled.

		w.setBrokerConfig("replica.alter.log.dirs.io.max.bytes.per.second", "1000000")
		mustSucceed(t, balance(time.Minute))
		w.expectDirs(map[string]string{"/one": "b-0", "/two": "a-0"})
		w.expectRecords("a", 20)
	})
}
