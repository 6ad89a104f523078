package settings

import "testing"

// TestServiceListenerStays checks that a service cannot lose the listener that checks its logins.
func TestServiceListenerStays(t *testing.T) {
	for service, stays := range map[string]bool{"broker.rack": false, "moldau.admin.listener": true, "moldau.registry.listener": true} {
		s, err := Parse(map[string]string{"listeners": "PLAINTEXT://:1,SASL_PLAINTEXT://:2", service: "localhost:3"}, "/data", "")
		if err != nil {
			t.Fatal(err)
		}
		if plan, err := s.PlanListeners(map[string]string{"listeners": "PLAINTEXT://:1"}); (err != nil) != stays || (len(plan.Listeners) == 2) != stays {
			t.Errorf("with %s, the listeners are %v, %v", service, plan.Listeners, err)
		}
	}
}
