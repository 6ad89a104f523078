package server

import (
	"fmt"
	"slices"
	"time"
)

// AddListener binds a listener that the Config did not have. Start then serves it.
func (s *Server) AddListener(l Listener) error {
	if err := (Config{Listeners: []Listener{l}, Handler: s.cfg.Handler}).Validate(); err != nil {
		return err
	}
	if _, err := s.findListener(l.Name); err == nil {
		return fmt.Errorf("server: listener %s is configured twice", l.Name)
	}
	l.generation = s.ids.Add(1)
	s.admission.addListener(l.Name)
	s.mu.Lock()
	s.mu.listeners = append(s.mu.listeners, l)
	s.mu.Unlock()
	if _, err := s.Bind(l.Name); err != nil {
		s.RemoveListener(l.Name, 0)
		return err
	}
	return nil
}

// RemoveListener closes the socket of a listener at once, and its connections after the grace period. That
// period lets the request that has removed the listener get its response.
func (s *Server) RemoveListener(name string, grace time.Duration) {
	old, err := s.findListener(name)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.listeners = slices.DeleteFunc(s.mu.listeners, old.isSame)
	if bound := s.mu.bound[name]; bound != nil {
		bound.Close()
	}
	delete(s.mu.bound, name)
	delete(s.mu.started, name)
	time.AfterFunc(grace, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.mu.conns {
			if old.isSame(c.listener) {
				c.raw.Close()
			}
		}
	})
}

func (l Listener) isSame(other Listener) bool {
	return l.Name == other.Name && l.generation == other.generation
}

func (s *Server) findListener(name string) (Listener, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.mu.listeners {
		if l.Name == name {
			return l, nil
		}
	}
	return Listener{}, fmt.Errorf("server: no listener is named %q", name)
}
