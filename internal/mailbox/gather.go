package mailbox

// Gather is the first of some inputs with those that wait behind it, up to so many: a loop that takes
// them in together decides, and writes, once.
func Gather[T any](first T, most int, inputs, requests <-chan T) []T {
	all := []T{first}
	for len(all) < most {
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
