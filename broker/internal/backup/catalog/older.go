package catalog

// Release 0.1.0 stored restore points without Age, Retention and IntervalMs, and without Tiered and TieredEpoch of their partitions.

// NamesTieredNeeds reports whether c lists the tiered offsets that it needs. It is false if release 0.1.0 stored c.
func (c *RestorePoint) NamesTieredNeeds() bool { return c.Retention != Retention{} }
