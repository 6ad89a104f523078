package testapi

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// maxFaults is the maximum number of injected faults in one cluster. There is a limit because each
// client request is compared with every fault.
const maxFaults = 256

type faultRule struct {
	Action    string         `json:"action" enum:"error,error-after,delay,throttle,drop,lose-response,close-after,observe,hold"`
	Error     kafkaErrorName `json:"error,omitzero" doc:"For the actions error and error-after: Kafka's name of the error."`
	Code      int16          `json:"errorCode,omitzero" doc:"For the actions error and error-after: the number of the error, instead of its name. With registry, the HTTP status."`
	Millis    int            `json:"ms,omitzero" min:"1" max:"3600000" doc:"For the actions delay and throttle: the time in milliseconds."`
	APIs      []kafkaAPIName `json:"apis,omitzero" doc:"Only requests of these APIs, such as Produce."`
	Topic     string         `json:"topic,omitzero" doc:"Only requests that name this topic."`
	Partition *int32         `json:"partition,omitzero" min:"0" doc:"Only requests that name this partition of the topic."`
	Group     string         `json:"group,omitzero" doc:"Only requests that name this group."`
	Registry  string         `json:"registry,omitzero" doc:"Instead of Kafka's requests, those to the schema registry whose path begins with this, such as / or /subjects."`
	ClientID  string         `json:"clientId,omitzero" doc:"Only requests with this client.id."`
	Node      int            `json:"node,omitzero" min:"1" doc:"Only requests to this node."`
	Skip      int            `json:"skip,omitzero" min:"0" doc:"Let this many matching requests pass first."`
	Times     int            `json:"times,omitzero" min:"1" doc:"The number of requests to disturb. Default: no limit."`
	Optional  bool           `json:"optional,omitzero" doc:"The check of unused faults ignores this fault."`
}

type faultStatus struct {
	ID int `json:"id"`
	faultRule
	Count    int               `json:"count" doc:"The number of requests that have matched."`
	Requests []capturedRequest `json:"requests,omitzero" doc:"For the actions observe and hold: the last 100 requests, and all that are still held."`
}

// injectedFault is a rule that intercepts Kafka requests. A test adds it through the HTTP API.
type injectedFault struct {
	id      int
	rule    faultRule
	hook    *testcluster.Hook
	capture *requestRecorder // Nil unless the action is observe or hold.
}

func (f *injectedFault) describe() faultStatus {
	state := faultStatus{ID: f.id, faultRule: f.rule, Count: f.hook.Count()}
	if f.capture != nil {
		state.Count, state.Requests = f.capture.list() // The hook counts a request before it is captured.
	}
	return state
}

// remove uninstalls the fault, and resumes the requests that it has paused.
func (f *injectedFault) remove() {
	f.hook.Remove()
	if f.capture != nil {
		f.capture.release()
	}
}

// install adds the fault's hook to a cluster.
func (f *injectedFault) install(c *testcluster.Cluster) error {
	in := f.rule
	switch {
	case (in.Action == "error" || in.Action == "error-after") != (in.Error != "" || in.Code != 0):
		return errors.New("the actions error and error-after, and no others, need the field error or errorCode")
	case in.Partition != nil && in.Topic == "":
		return errors.New("the field partition needs the field topic")
	case (in.Action == "delay" || in.Action == "throttle") != (in.Millis > 0):
		return errors.New("the actions delay and throttle, and no others, need the field ms")
	case in.Node > len(c.Addrs()):
		return testcluster.NotFoundError(fmt.Sprintf("there is no node %d", in.Node))
	}
	var keys []kmsg.Key
	for _, name := range in.APIs {
		keys = append(keys, name.key())
	}
	rule := c.On(keys...).Topic(in.Topic).Group(in.Group).Client(in.ClientID).Skip(in.Skip).Times(cmp.Or(in.Times, -1))
	if in.Node != 0 {
		rule = rule.Node(in.Node)
	}
	if in.Partition != nil {
		rule = rule.Partition(in.Topic, *in.Partition)
	}
	if in.Optional {
		rule = rule.Optional()
	}
	if in.Registry != "" {
		return f.installInRegistry(c, rule.Registry(in.Registry))
	}
	code := cmp.Or(in.Code, errorCodesByName()[string(in.Error)])
	switch duration := time.Duration(in.Millis) * time.Millisecond; in.Action {
	case "error":
		f.hook = rule.Fail(code)
	case "error-after":
		f.hook = rule.FailAfter(code)
	case "delay":
		f.hook = rule.Delay(duration)
	case "throttle":
		f.hook = rule.Throttle(duration)
	case "drop":
		f.hook = rule.Drop()
	case "lose-response":
		f.hook = rule.LoseResponse()
	case "close-after":
		f.hook = rule.CloseAfter()
	case "observe":
		f.capture = newRequestRecorder()
		f.hook = rule.Observe(func(r *testcluster.Request) { f.capture.add(r, nil) })
	case "hold":
		f.capture = newRequestRecorder()
		f.hook = rule.Handle(f.capture.holdRequest)
	}
	return nil
}

// installInRegistry adds the hook of a fault that has the field registry.
func (f *injectedFault) installInRegistry(c *testcluster.Cluster, rule testcluster.RegistryRule) error {
	in := f.rule
	switch {
	case c.RegistryURLs() == nil:
		return errors.New("the cluster has no schema registry")
	case in.Registry[0] != '/':
		return errors.New("the field registry must be the beginning of a path, such as / or /subjects")
	case len(in.APIs) > 0 || in.Topic != "" || in.Group != "" || in.ClientID != "":
		return errors.New("the fields apis, topic, group and clientId do not apply to the registry")
	case in.Error != "" || in.Code != 0 && (in.Code < 400 || in.Code > 599):
		return errors.New("an error of the registry needs an HTTP status from 400 to 599 in the field errorCode")
	}
	switch in.Action {
	case "error":
		f.hook = rule.Fail(int(in.Code))
	case "error-after":
		f.hook = rule.FailAfter(int(in.Code))
	case "delay":
		f.hook = rule.Delay(time.Duration(in.Millis) * time.Millisecond)
	case "drop":
		f.hook = rule.Drop()
	case "lose-response":
		f.hook = rule.LoseResponse()
	default:
		return errors.New("the registry has only the actions error, error-after, delay, drop and lose-response")
	}
	return nil
}

// faultList holds the faults of a cluster. It is safe for concurrent use.
type faultList struct {
	mu struct {
		sync.Mutex

		faults []*injectedFault // The installed ones are oldest first. The last maxFaults removed ones stay, so that a test can read their counts.
		lastID int
	}
}

// list returns the faults that are still installed in the cluster. It forgets the oldest of the removed ones.
func (l *faultList) list() (installed []*injectedFault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var removed []*injectedFault
	for _, f := range l.mu.faults {
		if f.hook.IsRemoved() {
			removed = append(removed, f)
		} else {
			installed = append(installed, f)
		}
	}
	removed = slices.DeleteFunc(removed, func(f *injectedFault) bool { return f.capture != nil }) // Their requests take memory.
	l.mu.faults = slices.Concat(removed[max(0, len(removed)-maxFaults):], installed)
	return installed
}

func (l *faultList) find(id int) (*injectedFault, error) {
	l.list()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.mu.faults {
		if f.id == id {
			return f, nil
		}
	}
	return nil, testcluster.NotFoundError(fmt.Sprintf("there is no fault %d", id))
}

func (c operationContext) addFault(in faultRule) (faultStatus, error) {
	l := &c.cluster.faults
	if len(l.list()) >= maxFaults {
		return faultStatus{}, fmt.Errorf("the cluster has %d faults; remove some first", maxFaults)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &injectedFault{id: l.mu.lastID + 1, rule: in}
	if err := f.install(c.cluster.Cluster); err != nil {
		return faultStatus{}, err
	}
	l.mu.faults, l.mu.lastID = append(l.mu.faults, f), f.id
	return f.describe(), nil
}

type listFaultsOutput struct {
	Faults []faultStatus `json:"faults" doc:"The faults without their requests."`
}

func (c operationContext) listFaults(emptyPayload) (listFaultsOutput, error) {
	states := []faultStatus{}
	for _, f := range c.cluster.faults.list() {
		state := f.describe()
		state.Requests = nil
		states = append(states, state)
	}
	return listFaultsOutput{states}, nil
}

type faultIDInput struct {
	ID int `json:"id" min:"1" doc:"The id of the fault."`
}

func (c operationContext) describeFault(in faultIDInput) (faultStatus, error) {
	f, err := c.cluster.faults.find(in.ID)
	if err != nil {
		return faultStatus{}, err
	}
	return f.describe(), nil
}

func (c operationContext) removeFault(in faultIDInput) (emptyPayload, error) {
	f, err := c.cluster.faults.find(in.ID)
	if err == nil {
		f.remove()
	}
	return emptyPayload{}, err
}

func (c operationContext) verifyFaults(emptyPayload) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.VerifyFaults()
}

func (c operationContext) removeAllFaults(emptyPayload) (emptyPayload, error) {
	for _, f := range c.cluster.faults.list() {
		f.remove()
	}
	return emptyPayload{}, nil
}
