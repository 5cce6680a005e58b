//! Follows a path through re-exports to the module that defines its item.

use super::modules::{Modules, Path};

/// The module that `path` names in the module `from`, or the module that defines the item of that name. Before it come
/// the modules that re-export the item. The items of other crates have none.
pub(super) fn named_modules(modules: &Modules, from: &[String], path: &[String]) -> Vec<Path> {
    let mut resolver = Resolver { modules, pending: Vec::new(), re_exporting: Vec::new() };
    let Some(Target::Module(defining) | Target::ItemOf(defining)) = resolver.follow(from, path)
    else {
        return Vec::new();
    };
    resolver.re_exporting.push(defining);
    resolver.re_exporting
}

enum Target {
    Module(Path),
    ItemOf(Path),
}

struct Resolver<'a> {
    modules: &'a Modules,
    /// The full names whose lookup is in progress. Without them, `use log::log` or two globs of
    /// each other would be followed forever.
    pending: Vec<Path>,
    re_exporting: Vec<Path>,
}

impl Resolver<'_> {
    fn follow(&mut self, from: &[String], path: &[String]) -> Option<Target> {
        let mut module = from.to_vec();
        for (number, segment) in path.iter().enumerate() {
            match segment.as_str() {
                "crate" => module.clear(),
                "self" => {}
                "super" => {
                    module.pop();
                }
                name => match self.look_up(&module, name) {
                    Some(Target::Module(next)) => module = next,
                    Some(item) => return Some(item),
                    // The path has named this module, which does not import the name. So a macro defines it there.
                    None if number > 0 && !self.modules[&module].uses.contains_key(name) => {
                        return Some(Target::ItemOf(module));
                    }
                    None => return None,
                },
            }
        }
        Some(Target::Module(module))
    }

    fn look_up(&mut self, module: &[String], name: &str) -> Option<Target> {
        let full_name = [module, &[name.to_owned()]].concat();
        if self.modules.contains_key(&full_name) {
            return Some(Target::Module(full_name));
        }
        if self.modules[module].items.contains(name) {
            return Some(Target::ItemOf(module.to_vec()));
        }
        if self.pending.contains(&full_name) {
            return None;
        }
        self.pending.push(full_name);
        let target = self.look_up_in_uses(module, name);
        self.pending.pop();
        if target.is_some() {
            self.re_exporting.push(module.to_vec());
        }
        target
    }

    fn look_up_in_uses(&mut self, module: &[String], name: &str) -> Option<Target> {
        let scope = &self.modules[module];
        if let Some(path) = scope.uses.get(name) {
            return self.follow(module, path);
        }
        for glob in &scope.globs {
            if let Some(Target::Module(source)) = self.follow(module, glob)
                && let Some(target) = self.look_up(&source, name)
            {
                return Some(target);
            }
        }
        None
    }
}
