package server

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStrangersCannotKeepNodesOut(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"of the controller": func(c *Config) { c.Listeners[0].Controller, c.MaxConnections = true, 3 },
		"between brokers":   func(c *Config) { c.Listeners[0].InterBroker, c.MaxConnections, c.MaxWithInterBroker = true, 1, 3 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServer(t, echo, change)
				node := r.dial()
				node.wantOpen()
				strangers := []*client{r.dial(), r.dial()}
				began, late := time.Now(), r.dial()
				late.wantOpen()
				if took := time.Since(began); took != strangerPatience {
					t.Errorf("the second node has waited for %v", took)
				}
				for _, c := range strangers {
					c.wantClosed()
				}
				node.wantOpen()
			})
		})
	}
}
