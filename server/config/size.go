package config

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Size is a number of bytes, written like 64MB. Units are powers of 1024 with or without the i
// (64MB = 64MiB = 67,108,864 bytes), as in storage engines; a number without a unit is bytes.
type Size int64

// units are the letters for the powers of 1024.
var units = []string{"", "K", "M", "G", "T"}

var sizePattern = regexp.MustCompile(`^(\d+)[\s\pZ]*(?:B?|([KMGT])(?:I?B)?)$`)

// ParseSize parses a size. It does not accept fractions.
func ParseSize(s string) (Size, error) {
	if m := sizePattern.FindStringSubmatch(strings.ToUpper(s)); m != nil {
		factor := int64(1) << (10 * slices.Index(units, m[2]))
		if n, err := strconv.ParseInt(m[1], 10, 64); err == nil && n <= math.MaxInt64/factor {
			return Size(n * factor), nil
		}
	}
	return 0, fmt.Errorf("%q is not a size like 64MB", s)
}

// String formats the size in the largest unit that divides it, so that it reads back as the
// same number.
func (s Size) String() string {
	for power := len(units) - 1; power > 0; power-- {
		if factor := Size(1) << (10 * power); s != 0 && s%factor == 0 {
			return fmt.Sprintf("%d%sB", s/factor, units[power])
		}
	}
	return strconv.FormatInt(int64(s), 10)
}
