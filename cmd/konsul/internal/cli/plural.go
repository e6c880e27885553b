package cli

import "fmt"

// plural returns n followed by the words that agree with it, such as "1 key is" or "2 keys are".
func plural[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
