package settings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Security holds the settings of users, certificates and quotas. Package security reads the settings
// of TLS, SASL and ACLs itself.
type Security struct {
	Users       []security.User // From moldau.users.
	GenerateTLS bool            // From moldau.tls.
	// Listeners are those that accept connections, and those used to connect to other nodes.
	Listeners []security.Listener
	// The windows over which the quotas of clients and of changes to topics are measured.
	ClientQuotas, ControllerQuotas quota.SamplingWindow

	addTLS, addSASL bool // moldau.tls or moldau.users secures every client listener.
}

// applyUsersAndTLSSettings applies the settings moldau.users and moldau.tls. On a single node,
// moldau.users enables SASL on all client listeners if none of them uses SASL yet. Likewise,
// moldau.tls enables TLS on all client listeners if none of them uses TLS yet.
func (s parser) applyUsersAndTLSSettings() (err error) {
	if s.Security.Users, err = security.ParseUsers(s.Values(config.FirstUsers)); err != nil {
		return err
	}
	if _, set := s.Static[config.FirstUsers]; set && len(s.Security.Users) == 0 {
		return &Error{config.FirstUsers, "", "name at least one user, or remove the setting"}
	}
	generate := s.Values.Bool(config.GenerateTLS)
	addTLS := generate && !anyListenerProtocolMatches(s.Listeners, security.Protocol.UsesTLS)
	addSASL := len(s.Security.Users) > 0 && s.Roles.Broker && !anyListenerProtocolMatches(s.Listeners, security.Protocol.UsesSASL)
	switch {
	case generate && !(s.IsSingleNode() && s.Roles.Broker):
		return &Error{config.GenerateTLS, "true", "only a single node can generate its certificate; set ssl.keystore.location on each node"}
	case addSASL && !s.IsSingleNode():
		if s.ControllerProtocol(s.Quorum.Listener).UsesSASL() {
			return nil
		}
		return fmt.Errorf("setting %s has no effect, because no listener uses SASL; choose listeners for it in listener.security.protocol.map", config.FirstUsers)
	case !addTLS && !addSASL:
		return nil
	}
	s.Security.addTLS, s.Security.addSASL = addTLS, addSASL
	s.Listeners = s.Security.secureListeners(s.Listeners, s.Static)
	// Remove the controller listeners without SASL, because any client could create users through
	// them. A single node does not need a controller listener.
	s.ControllerListeners = slices.DeleteFunc(s.ControllerListeners, func(l Listener) bool { return !l.Protocol.UsesSASL() })
	return nil
}

// secureListeners gives client listeners the TLS and SASL that moldau.tls and moldau.users add. It changes
// the listeners and the settings in place.
func (s Security) secureListeners(listeners []Listener, settings map[string]string) []Listener {
	for i := range listeners {
		l := &listeners[i]
		if s.addTLS {
			l.Protocol = l.Protocol.WithTLS()
		}
		if s.addSASL {
			// A SASL_SSL listener ignores ssl.client.auth without the listener prefix. Copy the
			// value to the prefixed name, so that client certificates are still checked.
			if auth, own := settings["ssl.client.auth"], l.perListenerSettingName("ssl.client.auth"); auth != "" && settings[own] == "" {
				settings[own] = auth
			}
			l.Protocol = l.Protocol.WithSASL()
		}
	}
	return listeners
}

// hasSecuredListener reports whether the settings ask for a listener with TLS or SASL. It also works
// for settings that are incomplete.
func hasSecuredListener(static map[string]string) bool {
	protocols, _ := parseSecurityProtocolMap(static["listener.security.protocol.map"])
	return slices.ContainsFunc(config.SplitList(static["listeners"]), func(text string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(text), "://")
		protocol := cmp.Or(protocols[name], security.Protocol(name))
		return protocol.UsesTLS() || protocol.UsesSASL()
	})
}

func anyListenerProtocolMatches(listeners []Listener, uses func(security.Protocol) bool) bool {
	return slices.ContainsFunc(listeners, func(l Listener) bool { return uses(l.Protocol) })
}

// warnUnusedSecuritySettings adds a warning if TLS or SASL settings are present but all listeners
// are PLAINTEXT. Kafka does not warn, but the user may believe that these settings protect the
// broker.
func (s parser) warnUnusedSecuritySettings() {
	if slices.ContainsFunc(s.listenerSecurityConfigs(), func(l security.Listener) bool { return l.Protocol != "PLAINTEXT" }) {
		return
	}
	var names []string
	for _, name := range slices.Sorted(maps.Keys(s.Static)) {
		if d, ok := config.LookupBrokerSetting(name); ok && config.IsSecuritySetting(name) && s.Static[name] != d.Default && d.Class == config.Works {
			names = append(names, name)
		}
	}
	// One warning for each setting is enough.
	s.Warnings = slices.DeleteFunc(s.Warnings, func(f config.Finding) bool { return slices.Contains(names, f.Name) })
	if len(names) > 0 {
		s.Warnings = append(s.Warnings, config.Finding{
			Name: strings.Join(names, ", "), Instead: "every listener is PLAINTEXT: there is no encryption (TLS) and no authentication (SASL)",
		})
	}
}

// clientAuth returns the value of ssl.client.auth that counts for a listener, in lower case.
func clientAuth(l Listener, settings map[string]string) string {
	return strings.ToLower(security.Listener{Name: l.Name, Protocol: l.Protocol}.Settings(settings)("ssl.client.auth"))
}

// warnIgnoredClientAuth adds a warning for each SASL_SSL listener that ignores ssl.client.auth, because the
// setting lacks the listener's prefix. Kafka ignores it, too (KIP-684).
func (s parser) warnIgnoredClientAuth() {
	auth := strings.ToLower(s.Values("ssl.client.auth"))
	for _, l := range slices.Concat(s.Listeners, s.ControllerListeners) {
		own := l.perListenerSettingName("ssl.client.auth")
		if _, set := s.Static[own]; !set && l.Protocol == "SASL_SSL" && (auth == "required" || auth == "requested") {
			s.Warnings = append(s.Warnings, config.Finding{
				Name: "ssl.client.auth", Instead: fmt.Sprintf("the listener %s has SASL, so it asks for no client certificate; set %s to %s or to none", l.Name, own, auth),
			})
		}
	}
}

// listenerSecurityConfigs returns the listeners whose security must be set up: those that accept connections,
// and those used to connect to other nodes.
func (s parser) listenerSecurityConfigs() []security.Listener {
	var out []security.Listener
	cluster := !s.IsSingleNode()
	for _, l := range s.Listeners {
		out = append(out, security.Listener{Name: l.Name, Protocol: l.Protocol, Accepts: true, Dials: l.Name == s.InterBrokerListener})
	}
	for _, l := range s.ControllerListeners {
		out = append(out, security.Listener{Name: l.Name, Protocol: l.Protocol, Controller: true, Accepts: true, Dials: cluster && l.Name == s.Quorum.Listener})
	}
	if name := s.Quorum.Listener; cluster && !slices.ContainsFunc(s.ControllerListeners, func(l Listener) bool { return l.Name == name }) {
		out = append(out, security.Listener{Name: name, Protocol: s.ControllerProtocol(name), Controller: true, Dials: true})
	}
	return out
}

// ControllerProtocol returns the security protocol of a controller listener.
func (s *Settings) ControllerProtocol(name string) security.Protocol {
	protocols, _ := parseSecurityProtocolMap(s.Values("listener.security.protocol.map")) // parseListeners has checked it.
	return cmp.Or(protocols[name], "PLAINTEXT")
}

// checkControllerProtocols returns an error if a controller listener is missing from
// listener.security.protocol.map while other listeners use TLS or SASL. The controller listener
// would otherwise silently use PLAINTEXT. Kafka has the same rule.
func (s parser) checkControllerProtocols() error {
	text := s.Values("listener.security.protocol.map")
	protocols, err := parseSecurityProtocolMap(text)
	secured := anyListenerProtocolMatches(s.Listeners, security.Protocol.UsesTLSOrSASL)
	if _, set := s.Static["listener.security.protocol.map"]; set && len(s.Listeners) == 0 {
		secured = slices.ContainsFunc(slices.Collect(maps.Values(protocols)), security.Protocol.UsesTLSOrSASL)
	}
	for _, l := range s.listenerSecurityConfigs() {
		if secured && l.Controller && protocols[l.Name] == "" {
			return &Error{"listener.security.protocol.map", text, "it has no entry for the controller listener " + l.Name + "; add one, such as " + l.Name + ":SASL_SSL"}
		}
	}
	return err
}
