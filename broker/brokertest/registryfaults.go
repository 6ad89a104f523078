package brokertest

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Registry turns a rule into one for the HTTP requests to the schema registry whose path begins with the prefix. Set
// the conditions Times, Skip, Node and Optional first; the others do not apply.
//
//	mb.On().Times(2).Registry("/subjects").Fail(http.StatusServiceUnavailable)
func (r Rule) Registry(pathPrefix string) RegistryRule {
	return RegistryRule{r.rule.Registry(pathPrefix)}
}

// RegistryRule selects requests to the schema registry. Each of its methods installs a fault and returns it.
type RegistryRule struct{ rule testcluster.RegistryRule }

// Fail responds with an HTTP status from 400 to 599. The registry does not process the request.
func (r RegistryRule) Fail(status int) *Hook { return &Hook{r.rule.Fail(status)} }

// FailAfter is like Fail, but the registry first processes the request.
func (r RegistryRule) FailAfter(status int) *Hook { return &Hook{r.rule.FailAfter(status)} }

// Delay waits before the registry processes the request.
func (r RegistryRule) Delay(d time.Duration) *Hook { return &Hook{r.rule.Delay(d)} }

// Drop closes the connection without a response. The registry does not process the request.
func (r RegistryRule) Drop() *Hook { return &Hook{r.rule.Drop()} }

// LoseResponse lets the registry process the request, then closes the connection instead of sending the response.
func (r RegistryRule) LoseResponse() *Hook { return &Hook{r.rule.LoseResponse()} }
