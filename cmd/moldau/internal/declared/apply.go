package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// step makes all changes of one sort.
type step struct {
	takes    func(Change) bool
	run      func(ctx context.Context, cl *client.Client, changes []Change, onlyCheck bool) error
	canCheck bool // The cluster can judge the request without doing it.
}

// steps returns the steps in their order. Whatever is new exists before the old is deleted, and topics are deleted after
// the rest, because only their deletion cannot be undone. A new password ends the login, so the login's own comes last.
func (p *Plan) steps() []step {
	is := func(kind Kind, actions ...Action) func(Change) bool {
		return func(c Change) bool { return c.Kind == kind && slices.Contains(actions, c.Action) }
	}
	isPassword := is(Users, Create, Alter)
	return []step{
		{is(Topics, Create), createTopics, true},
		{is(Settings, Create, Alter, Delete), changeSettings, true},
		{is(Topics, Alter), addPartitions, true},
		{is(Quotas, Create, Alter, Delete), changeQuotas, true},
		{func(c Change) bool { return isPassword(c) && c.Name != p.options.Login }, changeUsers, false},
		{is(ACLs, Create), changeACLs, false},
		{is(Users, Delete), changeUsers, false},
		{is(ACLs, Delete), changeACLs, false},
		{is(Topics, Delete), deleteTopics, false},
		{func(c Change) bool { return isPassword(c) && c.Name == p.options.Login }, changeUsers, false},
	}
}

func (p *Plan) changesOf(s step) []Change {
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c Change) bool { return !s.takes(c) })
}

// DeletedTopics returns the names of the topics that Apply deletes.
func (p *Plan) DeletedTopics() (names []string) {
	for _, c := range p.Changes {
		if c.Kind == Topics && c.Action == Delete {
			names = append(names, c.Name)
		}
	}
	return names
}

// Check asks the cluster whether it would make the changes, and adds its refusals to the plan.
func (p *Plan) Check(ctx context.Context, cl *client.Client) error {
	for _, s := range p.steps() {
		if changes := p.changesOf(s); s.canCheck && len(changes) > 0 {
			err := s.run(ctx, cl, changes, true)
			if _, isRefusal := errors.AsType[*client.BrokerError](err); isRefusal {
				p.Refused = append(p.Refused, strings.Split(err.Error(), "\n")...)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// CountLosses asks the cluster how many records the changes delete.
func (p *Plan) CountLosses(ctx context.Context, cl *client.Client) error {
	if len(p.Refused) > 0 {
		return nil
	}
	settings := client.SettingChanges{}
	for _, c := range p.Changes {
		if c.Kind == Settings {
			settings.Add(client.TopicResource(c.Name), c.What, c.value)
		}
	}
	bySetting, err := cl.LossOfSettings(ctx, settings)
	if p.Losses = append(p.Losses, bySetting...); err != nil || len(p.DeletedTopics()) == 0 {
		return err
	}
	whole, err := cl.LossOfTopics(ctx, p.DeletedTopics()...)
	for _, name := range p.DeletedTopics() {
		l := whole[name]
		l.Topic = name
		p.Losses = append(p.Losses, l)
	}
	return err
}

// Err returns an error with all refusals, or nil.
func (p *Plan) Err() error {
	if len(p.Refused) == 0 {
		return nil
	}
	return errors.New("nothing was changed, because:\n  " + strings.Join(p.Refused, "\n  "))
}

// Apply makes the changes. It stops at the first step that fails. It calls beforeDeletion once before it deletes topics,
// or the ACLs that the call may need.
func (p *Plan) Apply(ctx context.Context, cl *client.Client, beforeDeletion func() error) error {
	if err := p.Err(); err != nil {
		return err
	}
	beforeDeletion = sync.OnceValue(beforeDeletion)
	for _, s := range p.steps() {
		if changes := p.changesOf(s); len(changes) > 0 {
			if c := changes[0]; c.Action == Delete && (c.Kind == Topics || c.Kind == ACLs) {
				if err := beforeDeletion(); err != nil {
					return err
				}
			}
			if err := s.run(ctx, cl, changes, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func topicError(name string, code int16, message *string) error {
	if err := client.ErrorFromCode(code, message); err != nil {
		return fmt.Errorf("topic %s: %w", name, err)
	}
	return nil
}

func createTopics(ctx context.Context, cl *client.Client, changes []Change, onlyCheck bool) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = onlyCheck
	for _, c := range changes {
		t := kmsg.CreateTopicsRequestTopic{Topic: c.Name, NumPartitions: int32(cmp.Or(c.topic.Partitions, -1)), ReplicationFactor: int16(cmp.Or(c.topic.Replicas, -1))}
		for name, value := range c.topic.Settings {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := client.SendRequest[*kmsg.CreateTopicsResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	client.SortBy(resp.Topics, func(t kmsg.CreateTopicsResponseTopic) string { return t.Topic })
	for _, t := range resp.Topics {
		err = errors.Join(err, topicError(t.Topic, t.ErrorCode, t.ErrorMessage))
	}
	return err
}

func changeSettings(ctx context.Context, cl *client.Client, changes []Change, onlyCheck bool) error {
	req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: onlyCheck}
	for i, c := range changes {
		if i == 0 || c.Name != changes[i-1].Name {
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.Name})
		}
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.What, Value: c.value}
		if c.Action == Delete {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		topic := &req.Resources[len(req.Resources)-1]
		topic.Configs = append(topic.Configs, change)
	}
	resp, err := client.SendRequest[*kmsg.IncrementalAlterConfigsResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		err = errors.Join(err, topicError(r.ResourceName, r.ErrorCode, r.ErrorMessage))
	}
	return err
}

func addPartitions(ctx context.Context, cl *client.Client, changes []Change, onlyCheck bool) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.ValidateOnly = onlyCheck
	for _, c := range changes {
		if err := cl.CheckMayGetPartitions(ctx, c.Name); err != nil {
			return err
		}
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: c.Name, Count: int32(c.topic.Partitions)})
	}
	resp, err := client.SendRequest[*kmsg.CreatePartitionsResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		err = errors.Join(err, topicError(t.Topic, t.ErrorCode, t.ErrorMessage))
	}
	return err
}

func deleteTopics(ctx context.Context, cl *client.Client, changes []Change, _ bool) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	var names []string
	for _, c := range changes {
		names = append(names, c.Name)
	}
	results, err := cl.DeleteTopics(ctx, names...)
	for _, r := range results.Sorted() {
		if r.Err != nil {
			err = errors.Join(err, fmt.Errorf("topic %s was not deleted: %w", r.Topic, client.WithMessage(r.Err, r.ErrMessage)))
		}
	}
	return err
}

func changeQuotas(ctx context.Context, cl *client.Client, changes []Change, onlyCheck bool) error {
	var quotas []client.Quota
	for _, c := range changes {
		quotas = append(quotas, c.quota)
	}
	return cl.ChangeQuotas(ctx, quotas, onlyCheck)
}

func changeUsers(ctx context.Context, cl *client.Client, changes []Change, _ bool) (err error) {
	for _, c := range changes {
		ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
		if c.Action != Delete {
			err = cl.SetUserPassword(ctx, c.Name, c.password)
		} else if _, err = cl.DeleteUser(ctx, c.Name); errors.Is(err, kerr.UnacceptableCredential) {
			err = fmt.Errorf("%w, or name %s under keep.users", err, c.Name)
		}
		if cancel(); err != nil {
			return err
		}
	}
	return nil
}

func changeACLs(ctx context.Context, cl *client.Client, changes []Change, _ bool) error {
	var acls []client.ACL
	for _, c := range changes {
		acls = append(acls, c.acl)
	}
	if changes[0].Action == Delete {
		return cl.RemoveACLs(ctx, acls)
	}
	return cl.AddACLs(ctx, acls)
}
