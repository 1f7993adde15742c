// Defines the kinds of ACL records, and converts their fields to and from text that can be edited and compared. Does no I/O.

/** @typedef {Record<string, any>} AccessRecord */

/**
 * A field of an ACL record, edited as text.
 * - `read` returns the field's text. `write` converts text back to a value; `base` is the record before the edit.
 * - `lines`: the text has one entry on each line.
 * - `code`: the text is shown verbatim, with line numbers.
 * - `names`: the kind of record whose names can be entered.
 * - `options`: the possible values.
 * - `once`: the field can be set only when the record is created.
 * - `only`: the field is not shown after the record is created.
 * - `isSecret`: the text is hidden until the user reveals it.
 * @typedef {{
 *   name: string,
 *   read: (record: AccessRecord) => string,
 *   write: (text: string, base: AccessRecord) => any,
 *   lines?: boolean, code?: boolean, names?: string, options?: string[], once?: boolean, only?: boolean, isSecret?: boolean,
 * }} Field
 */

/**
 * A kind of ACL record. `path` is its path below /v1/acl/, and `id` is the field that identifies a record.
 * @typedef {{path: string, id: string, fields: Field[], label: (record: AccessRecord) => string}} Kind
 */

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

/** @param {string} name @param {Partial<Field>} [overrides] @returns {Field} */
const textField = (name, overrides) => ({ name, read: (record) => String(record[name] ?? ""), write: (value) => value, ...overrides });

/**
 * Returns a list field with one entry on each line. If a line is unchanged, its original entry is kept, including the properties that the
 * line does not show.
 * @param {string} name @param {(entry: any) => string} lineOf @param {(line: string) => any} entryOf @param {Partial<Field>} [overrides] @returns {Field}
 */
function listField(name, lineOf, entryOf, overrides) {
  return {
    name,
    lines: true,
    read: (record) => (record[name] ?? []).map(lineOf).join("\n"),
    write: (value, base) => {
      const old = new Map((base[name] ?? []).map((/** @type {any} */ entry) => [lineOf(entry), entry]));
      const found = value.split("\n").map((line) => line.trim()).filter(Boolean);
      return found.map((line) => old.get(line) ?? entryOf(line));
    },
    ...overrides,
  };
}

/** @param {string} name @param {string} kind */
const linkField = (name, kind) => listField(name, (link) => link.Name, (Name) => ({ Name }), { names: kind });

/** @param {string} line @param {string} separator */
const partsOf = (line, separator) => line.split(separator).map((part) => part.trim());

/** A line is "web", or "web:dc1,dc2" to limit the identity to some datacenters. */
const services = listField(
  "ServiceIdentities",
  ({ ServiceName, Datacenters }) => (Datacenters?.length ? `${ServiceName}:${Datacenters.join(",")}` : ServiceName),
  (line) => {
    const [ServiceName, datacenterNames] = partsOf(line, ":");
    return { ServiceName, ...(datacenterNames ? { Datacenters: partsOf(datacenterNames, ",") } : {}) };
  },
);

/** A line is a node and its datacenter: "web-1:dc1". */
const nodes = listField(
  "NodeIdentities",
  ({ NodeName, Datacenter }) => `${NodeName}:${Datacenter}`,
  (line) => ({ NodeName: partsOf(line, ":")[0], Datacenter: partsOf(line, ":")[1] ?? "" }),
);

/** A line is "builtin/dns", or "builtin/service:web" if the template needs a name. A suffix "@dc1,dc2" limits the datacenters. */
const templates = listField(
  "TemplatedPolicies",
  ({ TemplateName, TemplateVariables, Datacenters }) => {
    const template = TemplateVariables?.Name ? `${TemplateName}:${TemplateVariables.Name}` : TemplateName;
    return Datacenters?.length ? `${template}@${Datacenters.join(",")}` : template;
  },
  (line) => {
    const [template, datacenterNames] = partsOf(line, "@");
    const [TemplateName, Name] = partsOf(template, ":");
    return {
      TemplateName,
      ...(Name ? { TemplateVariables: { Name } } : {}),
      ...(datacenterNames ? { Datacenters: partsOf(datacenterNames, ",") } : {}),
    };
  },
);

const permissionFields = [linkField("Policies", "policies"), linkField("Roles", "roles"), services, nodes, templates];
const datacenters = listField("Datacenters", (name) => name, (line) => line);

/** The kinds of records, by their name in the URL. @type {Record<string, Kind>} */
export const KINDS = {
  tokens: {
    path: "token",
    id: "AccessorID",
    label: (record) => record.Name || record.Description || record.AccessorID,
    fields: [textField("Description"), ...permissionFields, textField("ExpirationTTL", { once: true, only: true }), booleanField("Local")],
  },
  policies: {
    path: "policy",
    id: "ID",
    label: (record) => record.Name,
    fields: [textField("Name"), textField("Description"), textField("Rules", { code: true }), datacenters],
  },
  roles: {
    path: "role",
    id: "ID",
    label: (record) => record.Name,
    fields: [textField("Name"), textField("Description"), ...permissionFields.filter(({ name }) => name !== "Roles")],
  },
  "auth-methods": {
    path: "auth-method",
    id: "Name",
    label: (record) => record.DisplayName || record.Name,
    fields: [
      textField("Name", { once: true }),
      textField("Type", { once: true, options: ["jwt", "kubernetes", "oidc"] }),
      textField("DisplayName"),
      textField("Description"),
      textField("MaxTokenTTL"),
      textField("TokenLocality", { options: ["local", "global"] }),
      jsonField("Config", { isSecret: true }),
    ],
  },
  "binding-rules": {
    path: "binding-rule",
    id: "ID",
    label: (record) => record.Description || `${record.BindType} ${record.BindName}`,
    fields: [
      textField("AuthMethod", { once: true, names: "auth-methods" }),
      textField("Description"),
      textField("Selector"),
      textField("BindType", { options: ["service", "node", "role", "policy", "templated-policy"] }),
      textField("BindName"),
      {
        name: "BindVars",
        read: (record) => record.BindVars?.Name ?? "",
        write: (Name) => (Name ? { Name } : undefined),
      },
    ],
  },
};

/** Returns a boolean field that can be set only when the record is created. @param {string} name @returns {Field} */
function booleanField(name) {
  return { name, once: true, options: ["", "true"], read: (record) => (record[name] ? "true" : ""), write: (value) => value === "true" };
}

/** @param {string} name @param {Partial<Field>} overrides @returns {Field} */
function jsonField(name, overrides) {
  return {
    name,
    code: true,
    read: (record) => JSON.stringify(record[name] ?? {}, null, 2),
    write: (value) => JSON.parse(value || "{}"),
    ...overrides,
  };
}

/** Returns the API path of a record. Without `id`, returns the path that creates one. @param {string} kind @param {string} [id] */
export const recordPath = (kind, id) => `/v1/acl/${KINDS[kind].path}${id ? `/${encodeURIComponent(id)}` : ""}`;

/** Returns the API path that reads a record. For policies and roles, `id` may also be the name. @param {string} kind @param {string} id */
export const readPath = (kind, id) =>
  ["policies", "roles"].includes(kind) && !UUID.test(id) ? recordPath(kind, "name") + `/${encodeURIComponent(id)}` : recordPath(kind, id);

/** Returns the API path that lists the records. @param {string} kind */
export const listPath = (kind) => `/v1/acl/${kind}`;

/** Returns the text of each field, by field name. @param {string} kind @param {AccessRecord} record @returns {Record<string, string>} */
export const textsOf = (kind, record) => Object.fromEntries(KINDS[kind].fields.map((field) => [field.name, field.read(record)]));

/**
 * Returns the record to send: `base` with the edited fields applied. The secret ID is omitted, because the API does not need it.
 * @param {string} kind @param {AccessRecord} base @param {Record<string, string>} texts
 */
export function recordOf(kind, base, texts) {
  const { SecretID: _, Hash: _hash, CreateIndex: _created, ModifyIndex: _modified, ...record } = base;
  for (const field of KINDS[kind].fields) {
    const value = texts[field.name] ?? "";
    if (value !== field.read(base)) record[field.name] = field.write(value, base);
  }
  return record;
}
