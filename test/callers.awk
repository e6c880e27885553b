# Prints the names of the tests that call a function of testkit, joined by "|". The variable
# "callee" is a regular expression for the name of that function.
/^func / { name = $2; sub(/\(.*/, "", name) }
$0 ~ "testkit[.]" callee "[(]" { printf "%s%s", separator, name; separator = "|" }
