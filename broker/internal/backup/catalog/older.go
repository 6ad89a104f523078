package catalog

// Release 0.1.0 stored restore points without Age, Retention and IntervalMs, and without Tiered and TieredEpoch of their partitions.

// NamesTieredNeeds reports whether c lists the offsets that a restore would need from tiered storage. Restore points of release
// 0.1.0 do not. They are recognized by their lack of a Retention.
func (c *RestorePoint) NamesTieredNeeds() bool { return c.Retention != Retention{} }
