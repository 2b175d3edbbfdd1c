module keyway/tests/compat/chains

go 1.27.0
