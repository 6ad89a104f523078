package security

import (
	"fmt"
	"maps"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
)

// listenerSecurity is the TLS and SASL state of a listener. A field is nil if the listener lacks that layer.
type listenerSecurity struct {
	tls  *listenerTLSConfig
	sasl *sasl.Config
}

func (n *Manager) newListenerSecurity(s listenerSettings) (l listenerSecurity, err error) {
	if s.Protocol.UsesTLS() {
		l.tls, err = n.newListenerTLSConfig(s)
	}
	if err == nil && s.Protocol.UsesSASL() && s.Accepts {
		l.sasl, err = n.newSASLConfig(s)
	}
	if err != nil {
		return l, fmt.Errorf("listener %s (%s): %w", s.Name, s.Protocol, err)
	}
	return l, nil
}

// CheckListener returns the error that AddListener would return, and changes nothing.
func (n *Manager) CheckListener(l Listener, settings, dynamic map[string]string) error {
	_, err := n.newListenerSecurity(listenerSettings{Listener: l, static: settings, dynamic: dynamic})
	return err
}

// AddListener sets up TLS and SASL for a listener, but no login to other nodes. settings takes the place of
// Config.Settings. Of the dynamic settings, only keystores and truststores are read.
func (n *Manager) AddListener(l Listener, settings, dynamic map[string]string) error {
	added, err := n.newListenerSecurity(listenerSettings{Listener: l, static: settings, dynamic: dynamic})
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.listeners[l.Name] = added
	return nil
}

// RemoveListener forgets a listener. Its open connections are not affected.
func (n *Manager) RemoveListener(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.mu.listeners, name)
}

// listener returns the state of a listener, or the zero value if there is none with this name.
func (n *Manager) listener(name string) listenerSecurity {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.listeners[name]
}

// allListeners returns a copy of all listeners, by name.
func (n *Manager) allListeners() map[string]listenerSecurity {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.mu.listeners)
}

// tlsListeners returns the listeners that use TLS, by name.
func (n *Manager) tlsListeners() map[string]*listenerTLSConfig {
	out := map[string]*listenerTLSConfig{}
	for name, l := range n.allListeners() {
		if l.tls != nil {
			out[name] = l.tls
		}
	}
	return out
}

// SASLConfig returns the SASL configuration of a listener, or nil if it has no SASL.
func (n *Manager) SASLConfig(listener string) *sasl.Config { return n.listener(listener).sasl }
