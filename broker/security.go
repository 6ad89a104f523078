package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// applyUsersAndTLSSettings applies the settings moldau.users and moldau.tls. On a single node,
// moldau.users enables SASL on all client listeners if none of them uses SASL yet. Likewise,
// moldau.tls enables TLS on all client listeners if none of them uses TLS yet.
func (s *settings) applyUsersAndTLSSettings() (err error) {
	if s.users, err = security.ParseUsers(s.values(config.FirstUsers)); err != nil {
		return err
	}
	if _, set := s.static[config.FirstUsers]; set && len(s.users) == 0 {
		return &SettingError{config.FirstUsers, "", "name at least one user, or remove the setting"}
	}
	generate := s.values.Bool(config.GenerateTLS)
	addTLS := generate && !anyListenerProtocolMatches(s.listeners, security.Protocol.UsesTLS)
	addSASL := len(s.users) > 0 && s.roles.Broker && !anyListenerProtocolMatches(s.listeners, security.Protocol.UsesSASL)
	switch {
	case generate && !(s.isSingleNode() && s.roles.Broker):
		return &SettingError{config.GenerateTLS, "true", "only a single node can generate its certificate; set ssl.keystore.location on each node"}
	case addSASL && !s.isSingleNode():
		if s.controllerListenerProtocol(s.controllerListener()).UsesSASL() {
			return nil
		}
		return fmt.Errorf("setting %s has no effect, because no listener uses SASL; choose listeners for it in listener.security.protocol.map", config.FirstUsers)
	case !addTLS && !addSASL:
		return nil
	}
	for i := range s.listeners {
		l := &s.listeners[i]
		if addTLS {
			l.Protocol = l.Protocol.WithTLS()
		}
		if addSASL {
			// A SASL_SSL listener ignores ssl.client.auth without the listener prefix. Copy the
			// value to the prefixed name, so that client certificates are still checked.
			if auth, own := s.static["ssl.client.auth"], l.perListenerSettingName("ssl.client.auth"); auth != "" && s.static[own] == "" {
				s.static[own] = auth
			}
			l.Protocol = l.Protocol.WithSASL()
		}
	}
	// Remove the controller listeners without SASL, because any client could create users through
	// them. A single node does not need a controller listener.
	s.controllers = slices.DeleteFunc(s.controllers, func(l listener) bool { return !l.Protocol.UsesSASL() })
	return nil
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

func anyListenerProtocolMatches(listeners []listener, uses func(security.Protocol) bool) bool {
	return slices.ContainsFunc(listeners, func(l listener) bool { return uses(l.Protocol) })
}

// warnUnusedSecuritySettings adds a warning if TLS or SASL settings are present but all listeners
// are PLAINTEXT. Kafka does not warn, but the user may believe that these settings protect the
// broker.
func (s *settings) warnUnusedSecuritySettings() {
	if slices.ContainsFunc(s.listenerSecurityConfigs(), func(l security.Listener) bool { return l.Protocol != "PLAINTEXT" }) {
		return
	}
	var names []string
	for _, name := range slices.Sorted(maps.Keys(s.static)) {
		if d, ok := config.LookupBrokerSetting(name); ok && config.IsSecuritySetting(name) && s.static[name] != d.Default && d.Class == config.Works {
			names = append(names, name)
		}
	}
	// One warning for each setting is enough.
	s.warnings = slices.DeleteFunc(s.warnings, func(f config.Finding) bool { return slices.Contains(names, f.Name) })
	if len(names) > 0 {
		s.warnings = append(s.warnings, config.Finding{
			Name: strings.Join(names, ", "), Instead: "every listener is PLAINTEXT: there is no encryption (TLS) and no authentication (SASL)",
		})
	}
}

// listenerSecurityConfigs returns the listeners whose security must be set up: those that accept connections,
// and those used to connect to other nodes.
func (s *settings) listenerSecurityConfigs() []security.Listener {
	var out []security.Listener
	cluster := !s.isSingleNode()
	for _, l := range s.listeners {
		out = append(out, security.Listener{Name: l.Name, Protocol: l.Protocol, Accepts: true, Dials: l.Name == s.interBrokerListener()})
	}
	for _, l := range s.controllers {
		out = append(out, security.Listener{Name: l.Name, Protocol: l.Protocol, Controller: true, Accepts: true, Dials: cluster && l.Name == s.controllerListener()})
	}
	if name := s.controllerListener(); cluster && !slices.ContainsFunc(s.controllers, func(l listener) bool { return l.Name == name }) {
		out = append(out, security.Listener{Name: name, Protocol: s.controllerListenerProtocol(name), Controller: true, Dials: true})
	}
	return out
}

// controllerListenerProtocol returns the security protocol of a controller listener.
func (s *settings) controllerListenerProtocol(name string) security.Protocol {
	protocols, _ := parseSecurityProtocolMap(s.values("listener.security.protocol.map")) // parseListeners has checked it.
	return cmp.Or(protocols[name], "PLAINTEXT")
}

// checkControllerProtocols returns an error if a controller listener is missing from
// listener.security.protocol.map while other listeners use TLS or SASL. The controller listener
// would otherwise silently use PLAINTEXT. Kafka has the same rule.
func (s *settings) checkControllerProtocols() error {
	text := s.values("listener.security.protocol.map")
	protocols, err := parseSecurityProtocolMap(text)
	secured := anyListenerProtocolMatches(s.listeners, security.Protocol.UsesTLSOrSASL)
	if _, set := s.static["listener.security.protocol.map"]; set && len(s.listeners) == 0 {
		secured = slices.ContainsFunc(slices.Collect(maps.Values(protocols)), security.Protocol.UsesTLSOrSASL)
	}
	for _, l := range s.listenerSecurityConfigs() {
		if secured && l.Controller && protocols[l.Name] == "" {
			return &SettingError{"listener.security.protocol.map", text, "it has no entry for the controller listener " + l.Name + "; add one, such as " + l.Name + ":SASL_SSL"}
		}
	}
	return err
}

// maxRequestBytesBeforeAuth returns the size limit for requests before authentication:
// sasl.server.max.receive.size, but at most 32 KiB. That is enough for the largest bearer token (16
// KiB). With a higher limit, unauthenticated clients could take memory that authenticated clients
// need.
func (s *settings) maxRequestBytesBeforeAuth() int {
	return int(min(s.values.Int("sasl.server.max.receive.size"), 32<<10))
}

func (s *settings) delegationTokenConfig() controller.DelegationTokenConfig {
	return controller.DelegationTokenConfig{
		Secret:        s.values("delegation.token.secret.key"),
		MaxLifetime:   s.values.DurationFromMillis("delegation.token.max.lifetime.ms"),
		RenewPeriod:   s.values.DurationFromMillis("delegation.token.expiry.time.ms"),
		CheckInterval: s.values.DurationFromMillis("delegation.token.expiry.check.interval.ms"),
	}
}

func (s *settings) newQuotaManager() *quota.Manager {
	window := func(prefix string) quota.SamplingWindow {
		return quota.SamplingWindow{Samples: int(s.values.Int(prefix + "num")), Period: time.Duration(s.values.Int(prefix+"size.seconds")) * time.Second}
	}
	return quota.NewManager(window("quota.window."), window("controller.quota.window."))
}

// setUpSecurity reads the keystores and the SASL and ACL settings.
func (r *runningNode) setUpSecurity() (err error) {
	r.security, err = security.New(security.Config{
		NodeID: r.settings.nodeID, OnlyVoter: r.settings.isSingleNode(), Settings: r.settings.static,
		Listeners: r.settings.listenerSecurityConfigs(), Image: r.metadataImageOrNil, Logger: r.log,
	})
	return err
}

// metadataImageOrNil returns the newest metadata image, or nil if this node has not read the metadata yet.
func (r *runningNode) metadataImageOrNil() *controller.Image {
	if r.control == nil {
		return nil
	}
	return r.control.image.Load()
}

// generateCertificate generates the broker's TLS certificate if moldau.tls=true is set. The
// certificate is valid for the advertised hosts and for all addresses of this machine.
func (r *runningNode) generateCertificate(context.Context) error {
	if !r.settings.values.Bool(config.GenerateTLS) {
		return nil
	}
	hosts := []string{"localhost", "127.0.0.1", "::1", hostName()}
	for _, l := range r.settings.listeners {
		hosts = append(hosts, l.AdvertisedHost)
	}
	addresses, _ := net.InterfaceAddrs() // After an error, the names above must be enough.
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok {
			hosts = append(hosts, network.IP.String())
		}
	}
	slices.Sort(hosts)
	authority, err := r.security.LoadOrCreateCertAuthority(r.cfg.FS, r.settings.dir, dropEmptyStrings(slices.Compact(hosts)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.authority = authority
	return err
}

// CACertificate returns the PEM certificate that clients must trust if the broker runs with
// moldau.tls=true. It returns nil without that setting, and may return nil until the broker is ready
// (see Ready).
func (b *Broker) CACertificate() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.mu.authority)
}

// serverListenerConfig returns the server's configuration for a listener.
func (r *runningNode) serverListenerConfig(l listener, isController bool) server.Listener {
	return server.Listener{
		Name: l.Name, Protocol: string(l.Protocol), Bind: l.BindAddress(), Controller: isController,
		Upgrade: r.security.TLSHandshakeFunc(l.Name), SASL: r.security.SASLConfig(l.Name),
		InterBroker: len(r.settings.listeners) > 1 && l.Name == r.settings.interBrokerListener(),
	}
}

// loadUserList reads which moldau.users this node had at its last start.
func (r *runningNode) loadUserList() (err error) {
	r.userList, err = userlist.Load(userlist.Config{
		Users: r.settings.users, NodeUsers: r.security.NodeUsers(), Controller: r.settings.roles.Controller,
		FS: r.cfg.FS, Dir: r.settings.dir, Logger: r.log,
	})
	return err
}

// applyUserList applies the changes of moldau.users, as soon as this node has the cluster's metadata.
func (r *runningNode) applyUserList(ctx context.Context) {
	if r.userList.IsUnused() {
		return
	}
	// A broker has read the metadata up to its registration, but a controller may have just started.
	for !r.settings.roles.Broker && !r.hasCurrentMetadata() {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	if r.userList.Apply(ctx, r.control.image.Load(), r.control.sendToController) {
		r.control.awaitAppliedOffset(ctx, r.control.node.Status().Committed)
	}
}

func (r *runningNode) hasCurrentMetadata() bool {
	committed := r.control.node.Status().Committed
	applied, _ := r.control.appliedOffset()
	return r.control.node.HasLiveLeader() && r.control.image.Load() != nil && committed > 0 && applied >= committed
}

// credentialVersion returns a text that changes when a password of the user is set or deleted.
func (r *runningNode) credentialVersion(user string) string {
	var version []byte
	for _, m := range scram.Mechanisms {
		if c, ok := r.control.image.Load().SCRAMCredential(int8(m), user); ok {
			version = append(version, m.Hash(c.StoredKey)...)
		}
	}
	return string(version)
}
