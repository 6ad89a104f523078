package catalog

// Release 0.1.0 stored cuts without Age, Retention and IntervalMs, and without Tiered and TieredEpoch of their partitions.

// NamesTieredNeeds reports whether the cut says which tiered records it needs. One of release 0.1.0 may need all.
func (c *Cut) NamesTieredNeeds() bool { return c.Retention != Retention{} }
