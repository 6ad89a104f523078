package securitytest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAcceptRatesOfListeners(t *testing.T) {
	const (
		rate         = "max.connection.creation.rate"
		listenerRate = "listener.name.sasl_plaintext." + rate
	)
	for name, tc := range map[string]struct {
		setting, interBroker, address string
		limited                       bool
	}{
		"the broker's rate limits a client listener":         {rate, "SSL", saslAddress, true},
		"the broker's rate limits the controller listener":   {rate, "SSL", controllerAddress, true},
		"the broker's rate spares the inter-broker listener": {rate, "SASL_PLAINTEXT", saslAddress, false},
		"its own rate limits the inter-broker listener":      {listenerRate, "SASL_PLAINTEXT", saslAddress, true},
		"the rate of another listener has no effect":         {"listener.name.ssl." + rate, "SSL", saslAddress, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed := startSingleNode(t, settings{tc.setting: "2", "inter.broker.listener.name": tc.interBroker})
				began := time.Now()
				for range 4 {
					bed.connect(tc.address, nil).expect(&kmsg.ApiVersionsRequest{}, nil)
				}
				checkEqual(t, "connections were delayed", time.Since(began) > 0, tc.limited)
			})
		})
	}
}

func TestConnectionLimitsChangeWithoutRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const listenerLimit = "listener.name.sasl_plaintext.max.connections"
		bed := startSingleNode(t, settings{listenerLimit: "1"})
		admin := bed.connectAs("admin")
		answered, second := make(chan error, 1), bed.connect(saslAddress, nil)
		go func() {
			_, err := second.roundTrip(&kmsg.ApiVersionsRequest{})
			answered <- err
		}()
		synctest.Wait()
		checkEqual(t, "responses above the limit", len(answered), 0)
		admin.applyChange(alterSettingRequest(listenerLimit, "10"))
		checkError(t, "after the limit was raised", <-answered, nil)

		admin.applyChange(alterSettingRequest("max.connections.per.ip", "2"))
		if _, err := bed.connect(saslAddress, nil).roundTrip(&kmsg.ApiVersionsRequest{}); err == nil {
			t.Error("the broker served a third connection from one address")
		}
	})
}
