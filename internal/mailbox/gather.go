package mailbox

// Gather returns first and the values already queued on either channel, up to limit in total. It never blocks.
// Batching lets an event loop handle many inputs with one decision and one write.
func Gather[T any](first T, limit int, inputs, requests <-chan T) []T {
	all := []T{first}
	for len(all) < limit {
		select {
		case in := <-inputs:
			all = append(all, in)
		case in := <-requests:
			all = append(all, in)
		default:
			return all
		}
	}
	return all
}
