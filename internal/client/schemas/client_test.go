package schemas

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestNodeThatHangsIsPassed(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			hangs := 0
			c, _ := New(Options{URL: "http://a,http://b", Timeout: timeout})
			c.http.Transport = handlerTransport{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Host == "a" {
					hangs++
					<-r.Context().Done()
					w.WriteHeader(http.StatusGatewayTimeout)
				}
			})}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 2 {
				if err := c.Do(ctx, http.MethodGet, "/", nil, nil); err != nil || hangs != 1 {
					t.Errorf("with the timeout %v, %d requests have hung: %v", timeout, hangs, err)
				}
			}
		})
	}
}
