# /etc/rostra.d/rostra.hcl of the first server. The other machines have only one line: invite = "the output of rostra invite"
server = true
init   = true
# With a new disk, this server would begin a second cluster. It refuses if it finds one of the other servers:
# retry_join = ["10.0.0.2", "10.0.0.3"]
