package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/setting"
)

// parse converts a raw value of a layer (text from flags and the environment, a scalar or list
// from YAML) to the type of the option's field. The error describes the value; the caller adds
// the option and the layer.
func (o Option) parse(raw any) (any, error) {
	if o.Kind == KindList {
		return parseList(raw, o.strays())
	}
	if _, err := parseString(raw); err != nil && o.Kind == KindString {
		return nil, err
	}
	s, err := o.strays().Clean(fmt.Sprint(raw))
	if err != nil || o.Kind == KindString {
		return s, err
	}
	if s == "" {
		return nil, errors.New("has no value: write one, or leave the option out to get its default")
	}
	switch o.Kind {
	case KindBool:
		return parseBool(s)
	case KindInt:
		n, err := strconv.Atoi(s)
		return n, replaceError(err, "%q is not a whole number", s)
	case KindUint:
		n, err := strconv.ParseUint(s, 10, 64)
		return n, replaceError(err, "%q is not a whole number of at least 0", s)
	case KindDuration:
		d, err := wire.ParseDuration(s)
		return d, replaceError(err, "%q %w", s, err)
	default:
		return ParseSize(s)
	}
}

// parseString requires text, because YAML does not preserve the digits of an unquoted number (007
// becomes 7).
func parseString(raw any) (string, error) {
	s, ok := raw.(string)
	if !ok {
		return "", fmt.Errorf("%v is not text; put it in quotes", raw)
	}
	return s, nil
}

// parseBool accepts only true and false: YAML versions disagree about yes, on and y.
func parseBool(s string) (bool, error) {
	switch strings.ToLower(s) {
	case "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is not true or false", s)
}

// parseList accepts a YAML list or text separated by commas.
func parseList(raw any, strays setting.Kind) (list []string, err error) {
	switch v := raw.(type) {
	case string:
		list, err = strays.List(v)
		if text := setting.Trim(v); strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
			err = fmt.Errorf("%q is not a list like a,b: use only commas, or write a YAML list in the file", v)
		}
		return list, err
	case []any:
		for _, item := range v {
			s, err := parseString(item)
			if err != nil {
				return nil, err
			}
			list = append(list, s)
		}
		return strays.Items(list)
	}
	return nil, fmt.Errorf("%v is not a list", raw)
}

// replaceError replaces a parser's error by a readable one.
func replaceError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// format is the inverse of parse for scalars, for --print-config and the help.
func format(v any) string {
	switch v := v.(type) {
	case time.Duration:
		return formatDuration(v)
	case []string:
		return strings.Join(v, ",")
	default:
		return fmt.Sprint(v)
	}
}

const day = 24 * time.Hour

// formatDuration drops the zero parts that Duration.String adds (5m0s is 5m), and counts a month or
// more in days.
func formatDuration(d time.Duration) string {
	if d >= 30*day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
