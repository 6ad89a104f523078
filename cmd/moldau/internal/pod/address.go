package pod

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
)

// node holds the fields of a Kubernetes Node that matter here.
type node struct {
	Metadata struct {
		Name   string
		Labels map[string]string
	}
	Status struct {
		Addresses []struct{ Type, Address string }
	}
}

// service holds the fields of a Kubernetes Service that matter here.
type service struct {
	Metadata struct{ Name string }
	Spec     struct {
		Type  string
		Ports []struct{ Port, NodePort int }
	}
	Status struct {
		LoadBalancer struct {
			Ingress []struct{ Hostname, IP string }
		}
	}
}

var errNoAddressYet = errors.New("the load balancer has no address yet")

// rack refuses a node without the label, because its broker would count as a rack of its own.
func (n node) rack(label string) (string, error) {
	if n.Metadata.Labels[label] == "" {
		return "", fmt.Errorf("the Kubernetes node %s has no label %s for the rack; add the label, or change rack.nodeLabel", n.Metadata.Name, label)
	}
	return n.Metadata.Labels[label], nil
}

// outsideHost prefers an address that is meant for the outside. A private network has only the last kind.
func (n node) outsideHost() (string, error) {
	for _, kind := range []string{"ExternalDNS", "ExternalIP", "InternalIP"} {
		for _, a := range n.Status.Addresses {
			if a.Type == kind && a.Address != "" {
				return a.Address, nil
			}
		}
	}
	return "", fmt.Errorf("the Kubernetes node %s has no address; set externalAccess.host", n.Metadata.Name)
}

// outsideAddress returns where clients reach the Service. A host that is not empty replaces the one that
// Kubernetes knows. getNode is called only if it is needed, because the pod may lack the right.
func (s service) outsideAddress(host string, getNode func() (node, error)) (string, string, error) {
	if len(s.Spec.Ports) == 0 {
		return "", "", fmt.Errorf("the Service %s has no port", s.Metadata.Name)
	}
	port := s.Spec.Ports[0]
	switch s.Spec.Type {
	case "LoadBalancer":
		for _, ingress := range s.Status.LoadBalancer.Ingress {
			host = cmp.Or(host, ingress.Hostname, ingress.IP) // A balancer that has a name may change its addresses.
		}
		if host == "" {
			return "", "", errNoAddressYet
		}
		return host, strconv.Itoa(port.Port), nil
	case "NodePort":
		if host != "" {
			return host, strconv.Itoa(port.NodePort), nil
		}
		machine, err := getNode()
		if err != nil {
			return "", "", err
		}
		host, err = machine.outsideHost()
		return host, strconv.Itoa(port.NodePort), err
	}
	return "", "", fmt.Errorf("the Service %s has the type %s, which does not lead outside; use NodePort or LoadBalancer", s.Metadata.Name, s.Spec.Type)
}
