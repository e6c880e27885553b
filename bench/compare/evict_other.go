//go:build !linux

package compare

import "errors"

func evictFromPageCache(string) error {
	return errors.New("emptying the page cache is not supported here: run this benchmark on Linux")
}
