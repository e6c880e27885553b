package apitest

import (
	"fmt"
	"strings"
)

// OddKeys are keys that a router, an encoder or the engine could get wrong.
var OddKeys = []string{
	"plain", "a/b", "a//b", "//", "/", "a/", "/a", ".", "..", "../x", "a/../b", "a/./b", "./",
	"%2F", "%", "%zz", "a b", "a+b", "?", "#", "a?b=c&d", ";",
	"emoji😀", "é", "\x00", "a\x00b", "\xff\xfe", "a\nb", "\"quoted\"", "\\", "<>&", "\u2028",
	strings.Repeat("k", 4096), strings.Repeat("\xff", 4096), "kv/", "kv:", "svc:x", "sys:cluster",
}

// EscapeAll percent-encodes every byte.
func EscapeAll(key string) string {
	var b strings.Builder
	for i := range len(key) {
		fmt.Fprintf(&b, "%%%02X", key[i])
	}
	return b.String()
}

// LargeValues are written in pieces; runes of every length lie across their ends.
func LargeValues() map[string]string {
	binary := make([]byte, 512<<10)
	for i := range binary {
		binary[i] = byte(i * 7)
	}
	return map[string]string{
		"ascii":    strings.Repeat("a", 512<<10),
		"escapes":  strings.Repeat("\x00", 512<<10),
		"runes":    "a" + strings.Repeat("é€\u2028😀", 30000),
		"binary":   string(binary),
		"one over": strings.Repeat("b", 24<<10+1),
	}
}

// WebBody is the body of a typical registration.
const WebBody = `{"address":"10.0.0.1","port":8080,"tags":["prod","v2"],"meta":{"zone":"a","arch":"arm"},"ttl":"30s"}`
