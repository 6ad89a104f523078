package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/broker/internal/peer"
)

// Login connects a Kafka client to the inter-broker listener, with the certificate and the user of the node.
type Login struct {
	Address string // The HOST:PORT to bootstrap from.
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	SASL    sasl.Mechanism // Nil if the listener does not use SASL.
}

func (n *Node) nodeLogin() (Login, error) {
	listener := n.Settings.InterBrokerListener
	own, ok := peer.FindBroker(n.images.Newest(), n.Settings.NodeID, listener)
	if !ok {
		return Login{}, errors.New("this broker is not registered")
	}
	credentials, err := n.security.PeerCredentials(own)
	return Login{Address: own.Address(), SASL: credentials.SASL, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address) // Dialing reports an invalid address.
		c, err := n.security.PeerCredentials(peer.Endpoint{Listener: listener, Host: host})
		if err != nil {
			return nil, err
		}
		conn, err := n.Dial(ctx, network, address)
		if err != nil || c.TLS == nil {
			return conn, err
		}
		return tls.Client(conn, c.TLS), nil
	}}, err
}
