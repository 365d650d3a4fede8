package mailbox

// Notify wakes the reader of a channel of capacity 1, unless a signal is already pending. It never blocks.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
