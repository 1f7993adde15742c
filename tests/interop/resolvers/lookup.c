// Prints the addresses (A, AAAA) or the host name (PTR) that the C library finds for a name or an address: lookup TYPE NAME
#include <netdb.h>
#include <stdio.h>
#include <string.h>

int main(int count, char **arguments) {
  if (count != 3) return 2;
  int is_reverse = strcmp(arguments[1], "PTR") == 0;
  int family = is_reverse ? AF_UNSPEC : strcmp(arguments[1], "A") == 0 ? AF_INET : AF_INET6;
  struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM}, *found;
  if (getaddrinfo(arguments[2], NULL, &hints, &found) != 0) return 1;
  for (struct addrinfo *each = found; each; each = each->ai_next) {
    char text[256];
    if (getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof text, NULL, 0, is_reverse ? NI_NAMEREQD : NI_NUMERICHOST) == 0) puts(text);
  }
}
