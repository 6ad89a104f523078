package deployment

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// clusterDNS is the name server of the pods. Any goroutine may use it.
type clusterDNS struct {
	addresses sync.Map // The IP address of each published name.
	missed    sync.Map // The names that were asked for before they were published.
}

func startClusterDNS(t *testing.T) *clusterDNS {
	d := new(clusterDNS)
	socket := must(net.ListenPacket("udp4", ":53"))
	t.Cleanup(func() { socket.Close() })
	go func() {
		for packet := make([]byte, 1500); ; {
			n, from, err := socket.ReadFrom(packet)
			if err != nil {
				return
			}
			_, _ = socket.WriteTo(d.answerQuery(packet[:n]), from) // The pod may be gone.
		}
	}()
	return d
}

func (d *clusterDNS) answerQuery(query []byte) []byte {
	var m dnsmessage.Message
	panicOnError(m.Unpack(query))
	m.Response, m.Authoritative = true, true
	q := m.Questions[0]
	name := strings.TrimSuffix(q.Name.String(), ".")
	if ip, ok := d.addresses.Load(name); !ok {
		m.RCode = dnsmessage.RCodeNameError
		d.missed.Store(name, true)
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(ip.(string)).As4()},
		}}
	}
	return must(m.Pack())
}

// clusterResolver is a resolver that sends the DNS queries of the test's own clients to clusterDNS.
var clusterResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
	return net.Dial("udp4", "127.0.0.1:53")
}}
