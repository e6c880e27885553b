# Prints the names of the tests that call testkit.Perf or testkit.PerfOnly, joined by "|".
/^func / { name = $2; sub(/\(.*/, "", name) }
/testkit\.Perf(Only)?\(/ { printf "%s%s", separator, name; separator = "|" }
