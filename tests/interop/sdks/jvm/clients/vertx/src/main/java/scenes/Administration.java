package scenes;

import static scenes.Steps.check;

import io.vertx.ext.consul.ConsulClient;
import io.vertx.ext.consul.policy.AclPolicy;
import io.vertx.ext.consul.token.AclToken;
import io.vertx.ext.consul.token.CloneAclTokenOptions;
import io.vertx.ext.consul.token.PolicyLink;
import java.util.List;

/** The cluster's state and ACLs. */
final class Administration {
  private static final String NAME = "vertx";
  private static final String RULES = "key_prefix \"vertx/\" { policy = \"read\" }";

  private final ConsulClient consul;

  Administration(ConsulClient consul) {
    this.consul = consul;
  }

  void run() {
    readCluster();
    AclPolicy policy = new AclPolicy().setName(NAME).setRules(RULES);
    String id = consul.createAclPolicy(policy).await();
    check("read policy", RULES, () -> consul.readPolicy(id).await().getRules());
    check("read policy by name", id, () -> consul.readPolicyByName(NAME).await().getId());
    check("update policy", "new", () -> consul.updatePolicy(id, policy.setDescription("new")).await().getDescription());
    check("list policies", true, () -> consul.getAclPolicies().await().stream().anyMatch(p -> p.getId().equals(id)));
    Steps.run("tokens", () -> useToken(id));
    check("delete policy", true, () -> consul.deletePolicy(id).await());
  }

  private void readCluster() {
    check("agent self", "dc1", () -> consul.agentInfo().await().getJsonObject("Config").getString("Datacenter"));
    check("peers", 1, () -> consul.peersStatus().await().size());
    check("leader", consul.peersStatus().await(), () -> List.of(consul.leaderStatus().await()));
    check("datacenter coordinates", "dc1", () -> consul.coordinateDatacenters().await().getFirst().getDatacenter());
    check("node coordinates", 1, () -> consul.coordinateNodes().await().getList().size());
  }

  private void useToken(String policyId) {
    AclToken token = new AclToken().addPolicy(new PolicyLink().setId(policyId));
    String id = consul.createAclToken(token).await().getAccessorId();
    check("read token", NAME, () -> consul.readAclToken(id).await().getPolicies().getFirst().getName());
    check("update token", "new", () -> consul.updateAclToken(id, token.setDescription("new")).await().getDescription());
    check("clone token", 1, () -> consul.cloneAclToken(id, new CloneAclTokenOptions()).await().getPolicies().size());
    check("list tokens", true, () -> consul.getAclTokens().await().stream().anyMatch(t -> t.getAccessorId().equals(id)));
    check("delete token", true, () -> consul.deleteAclToken(id).await());
  }
}
