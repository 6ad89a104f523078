// Package quiettest plants faults of ordinary use that the broker once had, and expects the check of quietness in
// integration/quiet to find each. It contains only tests. It is here because only the broker's folders may import
// package planted.
package quiettest
