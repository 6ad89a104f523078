package scenario

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// SecurityConfig says how to connect to a listener with TLS or SASL. The zero value means PLAINTEXT.
type SecurityConfig struct {
	// TLS is nil if the listener has no TLS.
	TLS *tls.Config
	// Admin holds the SASL credentials of a super user. Admin.User is empty if the listener does not
	// use SASL.
	Admin Login
}

// dial opens a connection that is ready for any request: the TLS handshake and the login are done.
func (t *TargetBroker) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer, admin := t.newDialFunc(t.security.TLS), t.security.Admin
	if admin.User == "" {
		return dialer(ctx, network, addr)
	}
	c, err := dial(ctx, dialer, addr, "moldau-compat")
	if err != nil {
		return nil, err
	}
	if _, err = c.LogIn(ctx, admin, 0); err == nil {
		err = c.net.SetDeadline(time.Time{}) // The context limits only the login.
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("log in as %s with %s: %w", admin.User, admin.Mechanism, err)
	}
	return c.net, nil
}

// newDialFunc returns a function that opens a TCP connection. If config is not nil, the function also
// does the TLS handshake.
func (t *TargetBroker) newDialFunc(config *tls.Config) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := t.dialTCP(ctx, network, addr)
		if err != nil || config == nil {
			return c, err
		}
		host, _, _ := net.SplitHostPort(addr) // This cannot fail, because dialing addr has succeeded.
		named := config.Clone()
		named.ServerName = cmp.Or(named.ServerName, host)
		secured := tls.Client(c, named)
		if err := secured.HandshakeContext(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("TLS handshake: %w", err), c.Close())
		}
		return secured, nil
	}
}

// AdminLogin returns the login of the super user. It skips the scenario if there is none.
func (t *T) AdminLogin() Login {
	if t.target.security.Admin.User == "" {
		t.Skipf("no user for SASL was given")
	}
	return t.target.security.Admin
}

// TLSConfig returns a copy of the TLS configuration. It skips the scenario if there is none.
func (t *T) TLSConfig() *tls.Config {
	if t.target.security.TLS == nil {
		t.Skipf("no certificate authority for TLS was given")
	}
	return t.target.security.TLS.Clone()
}

// DialWithoutLogin is like DialWithClientID, but leaves the SASL login to the caller.
func (t *T) DialWithoutLogin(clientID string) *Conn {
	return t.openConn(t.target.newDialFunc(t.target.security.TLS), clientID)
}

// TryDialTLS connects with the given TLS configuration, or without TLS if config is nil. It does not
// log in. The connection is closed at the end of the scenario.
func (t *T) TryDialTLS(config *tls.Config) (*Conn, error) {
	c, err := dial(t.ctx, t.target.newDialFunc(config), t.CurrentBrokerAddr(), "moldau-compat")
	if err == nil {
		t.adopt(c)
	}
	return c, err
}

// RequireNoAuthorizer skips the scenario if the broker has an authorizer.
func (t *T) RequireNoAuthorizer() {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	if RoundTrip[*kmsg.DescribeACLsResponse](t, t.NewestAPIVersion(kmsg.DescribeACLs, 3), req).ErrorCode == 0 {
		t.Skipf("the broker keeps ACLs, and the scenario needs one without an authorizer")
	}
}
