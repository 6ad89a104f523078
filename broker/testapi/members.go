package testapi

type evictInput struct {
	groupIDInput
	Member string `json:"member" doc:"The member's client.id, group.instance.id or member id."`
}

func (c operationContext) evictMember(in evictInput) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.Evict(c.ctx, in.Group, in.Member)
}

func (c operationContext) rebalanceGroup(in groupIDInput) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.Rebalance(c.ctx, in.Group)
}
