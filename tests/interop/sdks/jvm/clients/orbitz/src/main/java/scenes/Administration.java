package scenes;

import static scenes.Steps.check;

import com.orbitz.consul.AclClient;
import com.orbitz.consul.Consul;
import com.orbitz.consul.model.acl.ImmutablePolicy;
import com.orbitz.consul.model.acl.ImmutablePolicyLink;
import com.orbitz.consul.model.acl.ImmutableRole;
import com.orbitz.consul.model.acl.ImmutableRolePolicyLink;
import com.orbitz.consul.model.acl.ImmutableToken;
import java.util.List;

/** The cluster's state and ACLs. */
final class Administration {
  private static final String NAME = "orbitz";
  private static final String RULES = "key_prefix \"orbitz/\" { policy = \"read\" }";

  private final Consul consul;
  private final AclClient acl;

  Administration(Consul consul) {
    this.consul = consul;
    acl = consul.aclClient();
  }

  void run() {
    readCluster();
    var policy = ImmutablePolicy.builder().name(NAME).rules(RULES).build();
    String policyId = acl.createPolicy(policy).id();
    check("read policy", NAME, () -> acl.readPolicy(policyId).name());
    check("read policy by name", policyId, () -> acl.readPolicyByName(NAME).id());
    check("update policy", NAME, () -> acl.updatePolicy(policyId, policy.withDescription("new")).name());
    check("list policies", true, () -> acl.listPolicies().stream().anyMatch(p -> p.id().equals(policyId)));
    Steps.run("roles", () -> useRole(policyId));
    Steps.run("tokens", () -> useToken(policyId));
    acl.deletePolicy(policyId);
  }

  private void readCluster() {
    check("agent self", "dc1", () -> consul.agentClient().getAgent().getConfig().getDatacenter());
    check("members", Target.SERVER, () -> consul.agentClient().getMembers().getFirst().getName());
    check("leader", consul.statusClient().getPeers(), () -> List.of(consul.statusClient().getLeader()));
    check("raft", Target.SERVER, () -> consul.operatorClient().getRaftConfiguration().servers().getFirst().node());
    check("datacenter coordinates", "dc1", () -> consul.coordinateClient().getDatacenters().getFirst().getDatacenter());
    check("node coordinates", 1, () -> consul.coordinateClient().getNodes().size());
  }

  private void useRole(String policyId) {
    var link = ImmutableRolePolicyLink.builder().id(policyId).build();
    String id = acl.createRole(ImmutableRole.builder().name(NAME).addPolicies(link).build()).id();
    check("read role", NAME, () -> acl.readRole(id).name());
    check("read role by name", id, () -> acl.readRoleByName(NAME).id());
    check("list roles", 1, () -> acl.listRoles().size());
    acl.deleteRole(id);
  }

  private void useToken(String policyId) {
    var link = ImmutablePolicyLink.builder().id(policyId).build();
    var token = ImmutableToken.builder().addPolicies(link).build();
    String id = acl.createToken(token).accessorId();
    check("read token", NAME, () -> acl.readToken(id).policies().getFirst().name().get());
    check("read own token", Target.TOKEN, () -> acl.readSelfToken().secretId());
    check("update token", "new", () -> acl.updateToken(id, token.withDescription("new")).description());
    check("clone token", 1, () -> acl.cloneToken(id, ImmutableToken.builder().build()).policies().size());
    check("list tokens", true, () -> acl.listTokens().stream().anyMatch(t -> t.accessorId().equals(id)));
    acl.deleteToken(id);
  }
}
