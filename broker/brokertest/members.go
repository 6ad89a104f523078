package brokertest

// Evict removes one member from a group, as if its session had expired. member is its client.id, its group.instance.id
// or its member id. If several members have that client.id, Evict removes one of them. The member finds out with its
// next heartbeat or commit, loses its partitions, and joins again.
func (c *Cluster) Evict(group, member string) {
	c.t.Helper()
	c.failOnError(c.cluster.Evict(c.t.Context(), group, member))
}

// Rebalance makes all members of a group join again. In a classic group they first revoke their partitions, as in any
// rebalance. The newer group protocols move partitions only when the members change, so there Rebalance evicts all members.
func (c *Cluster) Rebalance(group string) {
	c.t.Helper()
	c.failOnError(c.cluster.Rebalance(c.t.Context(), group))
}
